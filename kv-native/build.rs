//! Chooses the page that `kv` embeds, and compiles the definition of the gRPC services.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::{env, fs};

use protox::prost::Message;
use protox::prost_reflect::prost_types::field_descriptor_proto::Type;

/// Bytes in JSON are in base64, and empty if they are absent.
const BASE64: &str =
    r#"#[serde(default, with = "super::base64")] #[schema(value_type = String, required)]"#;
/// Names in JSON are in lowerCamelCase.
const JSON: &str = "#[derive(serde::Serialize, serde::Deserialize, utoipa::ToSchema)] \
                    #[serde(rename_all = \"camelCase\")]";

fn main() -> Result<(), Box<dyn Error>> {
    let out = PathBuf::from(env::var("OUT_DIR")?);
    println!("cargo::rustc-env=KV_PAGE_FOLDER={}", page_folder(&out)?.display());
    compile_services(&out)?;
    compile_etcd_messages(&out)
}

/// The folder that `KV_EMBED_PAGE` names, or the page of a packaged crate, or else an empty folder.
///
/// An ordinary build does not look for a page. It could find an outdated one, and would have to compile this
/// crate again whenever the page changes.
fn page_folder(out: &Path) -> Result<PathBuf, Box<dyn Error>> {
    println!("cargo::rerun-if-env-changed=KV_EMBED_PAGE");
    let root = PathBuf::from(env::var("CARGO_MANIFEST_DIR")?);
    // Only `cargo package` writes this file.
    let is_packaged = root.join("Cargo.toml.orig").exists();
    let folder = match env::var_os("KV_EMBED_PAGE") {
        Some(folder) => root.join(folder),
        None if is_packaged && root.join("page").exists() => root.join("page"),
        None => {
            if env::var("PROFILE")? == "release" {
                println!(
                    "cargo::warning=this build has no page; `cargo xtask install` adds it, and needs Node.js"
                );
            }
            let empty = out.join("no-page");
            fs::create_dir_all(&empty)?;
            return Ok(empty);
        }
    };
    if !folder.join("index.html").is_file() {
        let folder = folder.display();
        return Err(
            format!("there is no page in {folder}; build kv with `cargo xtask dist`").into()
        );
    }
    println!("cargo::rerun-if-changed={}", folder.display());
    Ok(folder)
}

/// Compiles `proto/` to Rust, and to the descriptors that the reflection service shows. The messages can also
/// be written as proto3 JSON.
fn compile_services(out: &Path) -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=proto");
    let files = protox::compile(["dkv/v0/dkv.proto"], ["proto"])?;
    fs::write(out.join("dkv.v0.bin"), files.encode_to_vec())?;
    tonic_prost_build::Config::new()
        .bytes(["."])
        .btree_map(["."])
        .message_attribute(".", JSON)
        .field_attribute("key", BASE64)
        .field_attribute("value", BASE64)
        .compile_fds(files)?;
    Ok(())
}

/// Compiles the messages of etcd's API to Rust, and to the descriptors that give them their JSON form.
fn compile_etcd_messages(out: &Path) -> Result<(), Box<dyn Error>> {
    let mut files = protox::compile(["etcd/v3/etcd.proto"], ["proto"])?;
    fs::write(out.join("etcdserverpb.bin"), files.encode_to_vec())?;
    // prost allows fewer levels than etcd. So a nested transaction stays encoded, and is decoded by itself.
    let messages = files.file.iter_mut().flat_map(|file| &mut file.message_type);
    for field in messages.flat_map(|it| &mut it.field).filter(|it| it.name() == "request_txn") {
        field.set_type(Type::Bytes);
        field.type_name = None;
    }
    tonic_prost_build::Config::new().bytes(["."]).enable_type_names().compile_fds(files)?;
    Ok(())
}
