//! Builds the parts of `/openapi.json` that all operations share. An *operation* is one method on one path.
//!
//! A handler describes itself with `#[utoipa::path]`, and [`Routes`] takes both its route and its part of
//! `/openapi.json` from there. The annotation states only what is specific to the operation. Each API passes its
//! handlers through [`documented_routes`], which adds authentication, the bodies of errors and the meanings of response
//! headers. [`Parameters`] reads back which options and headers an annotation lists.
//!
//! In utoipa's types, `RefOr::T` holds an item that is written out in place, and `RefOr::Ref` a reference to one.

use std::collections::BTreeMap;
use std::sync::Arc;

use utoipa::openapi::path::{Operation, ParameterIn, PathItem, Paths};
use utoipa::openapi::request_body::RequestBody;
use utoipa::openapi::{
    Content, HeaderBuilder, KnownFormat, Object, ObjectBuilder, Ref, RefOr, Required, Response,
    Schema, SchemaFormat, SecurityRequirement, Type,
};
use utoipa::{IntoResponses, PartialSchema, ToSchema};
use utoipa_axum::router::{OpenApiRouter, UtoipaMethodRouter};

use super::App;
use super::authentication::is_tokenless;

/// Handlers together with their descriptions.
pub(crate) type Routes = OpenApiRouter<Arc<App>>;

/// The schemas, the description and the handler of one operation.
pub(crate) type Endpoint<State = App> = UtoipaMethodRouter<Arc<State>>;

/// The [`Endpoint`]s of some handlers.
macro_rules! endpoints {
    ($($handler:path),+ $(,)?) => { vec![$(utoipa_axum::routes!($handler)),+] };
}
pub(crate) use endpoints;

/// The name of the security scheme for tokens.
pub(crate) const BEARER: &str = "bearer";

/// The headers that are added to the description of every response, so that no annotation needs to list them.
const ON_EVERY_RESPONSE: [&str; 2] = ["KV-Api", "KV-Cluster"];

/// The description of a response header.
pub(super) struct ResponseHeader {
    pub(super) name: &'static str,
    value_type: Type,
    meaning: &'static str,
}

const fn header(name: &'static str, value_type: Type, meaning: &'static str) -> ResponseHeader {
    ResponseHeader { name, value_type, meaning }
}

/// The headers that responses refer to by name.
pub(super) const HEADERS: [ResponseHeader; 14] = [
    header("ETag", Type::String, "The revision of the value, in quotes."),
    header("KV-Api", Type::Integer, "Always 1. It shows that the response is from a node."),
    header(
        "KV-Cluster",
        Type::String,
        "The cluster of the node. Nodes of other clusters refuse a request that has this header.",
    ),
    header(
        "KV-Concurrent-Delete",
        Type::Boolean,
        "`true` if a client has deleted the key without having seen its values; otherwise absent.",
    ),
    header("KV-Context", Type::String, "What the client has now seen. Send it back unchanged."),
    header("KV-Copies", Type::Integer, "On how many disks the write is known to be: 1 or 2."),
    header("KV-Created", Type::Integer, "The revision that created the key."),
    header("KV-Error", Type::String, "Why the first of the failed keys failed."),
    header(
        "KV-Lease",
        Type::String,
        "The id of the lease with which the key ends; absent if it has none.",
    ),
    header("KV-Next", Type::String, "The cursor of the next page; absent after the last one."),
    header(
        "KV-Receipt",
        Type::String,
        "With `receipt`: `EventualReceipt`, `CausalReceipt` or `StrongReceipt`, as JSON.",
    ),
    header(
        "KV-Siblings",
        Type::Integer,
        "How many values the key has; absent unless there are several.",
    ),
    header(
        "KV-TTL",
        Type::Integer,
        "The remaining lifetime in milliseconds; absent if it is unlimited.",
    ),
    header("KV-Version", Type::Integer, "How often the key was written since it was created."),
];

/// The names of the parameters that an operation lists. A handler of `/v1` uses them to refuse all others.
#[derive(Default)]
pub(crate) struct Parameters {
    /// The parameters in the query string.
    pub(crate) options: Vec<String>,
    pub(crate) headers: Vec<String>,
}

impl Parameters {
    pub(crate) fn has_header(&self, name: &str) -> bool {
        self.headers.iter().any(|listed| listed.eq_ignore_ascii_case(name))
    }

    /// Collects the names from the description of an endpoint, which is only read. `mut` is needed for `operations`.
    pub(crate) fn of(mut description: Paths) -> Self {
        let mut names = Self::default();
        let operations = description.paths.values_mut().flat_map(operations);
        for parameter in operations.flat_map(|operation| operation.parameters.iter().flatten()) {
            let RefOr::T(parameter) = parameter else { continue };
            match parameter.parameter_in {
                ParameterIn::Query => names.options.push(parameter.name.clone()),
                ParameterIn::Header => names.headers.push(parameter.name.clone()),
                _ => {}
            }
        }
        names
    }
}

/// Collects endpoints into routes, and completes their descriptions. `ErrorSchema` is the body of errors.
pub(crate) fn documented_routes<ErrorSchema: ToSchema>(endpoints: Vec<Endpoint>) -> Routes {
    let mut routes = endpoints.into_iter().fold(Routes::default(), Routes::routes);
    let document = routes.get_openapi_mut();

    // The document must define the body of errors, and every schema that this body refers to.
    let mut schemas = vec![(ErrorSchema::name().into_owned(), ErrorSchema::schema())];
    ErrorSchema::schemas(&mut schemas);
    document.components.get_or_insert_default().schemas.extend(schemas);

    for (path, item) in &mut document.paths.paths {
        for operation in operations(item) {
            let needs_no_token = is_tokenless(path);
            complete_operation(operation, needs_no_token, &ErrorSchema::name());
        }
    }
    routes
}

/// The usual errors of a request that reads keys.
pub(crate) struct ReadErrors;

/// The usual errors of a request that writes keys.
pub(crate) struct WriteErrors;

/// The schema of a body that is a value: any bytes.
pub(crate) struct Binary;

impl IntoResponses for ReadErrors {
    fn responses() -> BTreeMap<String, RefOr<Response>> {
        responses(&[
            ("400", "The request is invalid, or has an unsupported option or header"),
            ("503", "Too few nodes responded, or the node is busy"),
        ])
    }
}

impl IntoResponses for WriteErrors {
    fn responses() -> BTreeMap<String, RefOr<Response>> {
        responses(&[
            (
                "400",
                "The request is invalid, or has an unsupported option or header; nothing was changed",
            ),
            ("503", "Too few nodes responded, or the node is busy; nothing was changed"),
            (
                "504",
                "It is unknown whether the write took effect, and it may still do so; retry only if repeating it is harmless",
            ),
            ("507", "A disk is full; nothing was acknowledged"),
        ])
    }
}

impl ToSchema for Binary {}

impl PartialSchema for Binary {
    fn schema() -> RefOr<Schema> {
        ObjectBuilder::new()
            .schema_type(Type::String)
            .format(Some(SchemaFormat::KnownFormat(KnownFormat::Binary)))
            .description(Some("Any bytes, without an encoding."))
            .into()
    }
}

/// The operations on a path: one for each method that it has.
fn operations(item: &mut PathItem) -> impl Iterator<Item = &mut Operation> {
    let PathItem { get, put, post, patch, delete, .. } = item;
    [get, put, post, patch, delete].into_iter().flatten()
}

/// Adds what all operations share to the description of one.
fn complete_operation(operation: &mut Operation, needs_no_token: bool, error_schema: &str) {
    let mut all = responses(&[("default", "Any other error")]);

    // An empty list of requirements says that the operation needs no token.
    let security = operation.security.insert(Vec::new());
    if !needs_no_token {
        let no_scopes: [&str; 0] = [];
        security.push(SecurityRequirement::new(BEARER, no_scopes));
        all.extend(responses(&[
            ("401", "The cluster requires a token, and the request has no valid one"),
            ("403", "The client is not allowed to do this"),
        ]));
    }

    // A response that the annotation describes replaces the general one.
    all.append(&mut operation.responses.responses);
    for (status, response) in &mut all {
        if let RefOr::T(response) = response {
            complete_response(response, status, error_schema);
        }
    }
    operation.responses.responses = all;

    if let Some(RefOr::T(body)) = &mut operation.request_body {
        remove_null(body);
    }
}

/// Adds the body of an error, and the types and meanings of headers.
fn complete_response(response: &mut Response, status: &str, error_schema: &str) {
    // The status `default`, which stands for any other error, counts as an error too.
    let is_error = !status.starts_with(['1', '2', '3']);
    if is_error && response.content.is_empty() {
        let content = Content::new(Some(Ref::from_schema_name(error_schema)));
        response.content.insert("application/json".into(), RefOr::T(content));
    }

    // An annotation only names its headers. The headers of every response are added in the same bare form, and the loop
    // then gives each header its type and meaning.
    for name in ON_EVERY_RESPONSE {
        response.headers.insert(name.into(), RefOr::T(HeaderBuilder::new().build()));
    }
    for ResponseHeader { name, value_type, meaning } in HEADERS {
        if let Some(header) = response.headers.get_mut(name) {
            let typed = HeaderBuilder::new().schema(Some(Object::with_type(value_type)));
            *header = RefOr::T(typed.description(Some(meaning)).build());
        }
    }
}

/// Corrects the schema of an optional body. utoipa describes it as "null or this type", but a client may only leave the
/// body out, and not send `null`.
fn remove_null(body: &mut RequestBody) {
    if body.required != Some(Required::True)
        && let Some(RefOr::T(content)) = body.content.get_mut("application/json")
        && let Some(RefOr::T(Schema::OneOf(options))) = &content.schema
    {
        content.schema =
            options.items.iter().find(|option| matches!(option, RefOr::Ref(_))).cloned();
    }
}

/// Describes responses, given the status and the meaning of each.
fn responses(meanings: &[(&str, &str)]) -> BTreeMap<String, RefOr<Response>> {
    meanings
        .iter()
        .map(|&(status, meaning)| (status.into(), Response::new(meaning).into()))
        .collect()
}
