//! Paths and query strings as bytes, because keys need not be text.

use axum::http::Uri;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, percent_encode};

/// The characters that need no percent-encoding in a key.
const PLAIN: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// The part of a path after `prefix`, decoded.
pub(crate) fn rest_of_path(uri: &Uri, prefix: &str) -> Vec<u8> {
    percent_decode_str(uri.path().strip_prefix(prefix).unwrap_or_default()).collect()
}

/// The decoded pairs of the query string. A name without `=` has an empty value.
pub(crate) fn pairs(uri: &Uri) -> Vec<(String, Vec<u8>)> {
    let query = uri.query().unwrap_or_default();
    let parts = query.split('&').filter(|part| !part.is_empty());
    let decode = |text: &str| percent_decode_str(&text.replace('+', " ")).collect::<Vec<u8>>();
    parts
        .map(|part| {
            let (name, value) = part.split_once('=').unwrap_or((part, ""));
            (String::from_utf8_lossy(&decode(name)).into_owned(), decode(value))
        })
        .collect()
}

/// Decodes a percent-encoded key from JSON; `None` if a `%` lacks its two digits.
pub(crate) fn decoded(text: &str) -> Option<Vec<u8>> {
    let digits = |part: &str| part.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    let whole = text.split('%').skip(1).all(digits);
    whole.then(|| percent_decode_str(text).collect())
}

/// Percent-encodes a key for a path.
pub(crate) fn encoded(key: &[u8]) -> String {
    percent_encode(key, PLAIN).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_may_contain_any_bytes() {
        let uri = Uri::from_static("/items/a%2Fb%FF?prefix=%00a+b&local&x=1=2");
        assert_eq!(rest_of_path(&uri, "/items/"), b"a/b\xff");
        let pairs = pairs(&uri);
        assert_eq!(pairs[0], ("prefix".into(), b"\0a b".to_vec()));
        assert_eq!(pairs[1], ("local".into(), Vec::new()));
        assert_eq!(pairs[2], ("x".into(), b"1=2".to_vec()));
        assert_eq!(encoded(b"a/b \xff-1"), "a%2Fb%20%FF-1");
    }

    #[test]
    fn percent_encoded_keys_in_json_are_decoded() {
        assert_eq!(
            decoded("a/b%2F%ff%25ü+"),
            Some("a/b/".bytes().chain([0xff]).chain("%ü+".bytes()).collect())
        );
        for wrong in ["%", "a%2", "%%25", "%zz", "%ü1"] {
            assert_eq!(decoded(wrong), None, "{wrong}");
        }
    }
}
