//! URLs as curl reads them, on the command line and in redirects. `[P]`

use hyper::Uri;

use super::{Exit, Failure};

/// A URL with a host, a valid port, and the scheme http or https.
pub fn parse(text: &str) -> Result<Uri, Failure> {
    let whole = if has_scheme(text) { text.to_owned() } else { format!("http://{text}") };
    // The text is not shown: it can have a password.
    let malformed = || Exit::Url.because("The URL is malformed");
    let uri: Uri = whole.parse().map_err(|_| malformed())?;
    if !matches!(uri.scheme_str(), Some("http" | "https")) {
        return Err(Exit::Protocol.because("This curl supports only http and https"));
    }
    let host = uri.host().filter(|host| !host.is_empty()).ok_or_else(malformed)?;
    if uri.port().is_none() && host_and_port(&uri).trim_end_matches(':') != host {
        return Err(malformed());
    }
    Ok(uri)
}

fn has_scheme(text: &str) -> bool {
    text.split_once("://").is_some_and(|(scheme, _)| scheme.chars().all(char::is_alphanumeric))
}

/// The value of the header `Host`.
pub fn host_and_port(uri: &Uri) -> &str {
    uri.authority().and_then(|it| it.as_str().rsplit('@').next()).unwrap_or_default()
}

/// The decoded `USER:PASSWORD` before the host.
pub fn user(uri: &Uri) -> Option<String> {
    let (user, _) = uri.authority()?.as_str().rsplit_once('@')?;
    let form = format!("user={}", user.replace('+', "%2B").replace('&', "%26"));
    Some(serde_urlencoded::from_str::<Vec<(String, String)>>(&form).ok()?.pop()?.1)
}

/// Scheme, host and port.
pub fn origin(uri: &Uri) -> String {
    format!("{}://{}", uri.scheme_str().unwrap_or_default(), host_and_port(uri))
}

/// The target of a redirect from `base`.
pub fn resolve(base: &Uri, location: &str) -> Result<Uri, Failure> {
    let (origin, path) = (origin(base), base.path());
    let prefix = match location.as_bytes() {
        _ if has_scheme(location) => String::new(),
        [b'/', b'/', ..] => format!("{}:", base.scheme_str().unwrap_or_default()),
        [b'/', ..] => origin,
        [b'?', ..] => origin + path,
        _ => origin + path.trim_end_matches(|c| c != '/'),
    };
    parse(&(prefix + location))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    #[test]
    fn a_location_is_relative_to_the_request() {
        let base = parse("https://me:secret@a:1/b/c?d").unwrap();
        for (location, target) in [
            ("e?f=http://g", "https://a:1/b/e?f=http://g"),
            ("?e", "https://a:1/b/c?e"),
            ("//e/f", "https://e/f"),
            ("http://e", "http://e/"),
        ] {
            assert_eq!(resolve(&base, location).unwrap().to_string(), target);
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..Default::default() })]

        #[test]
        fn a_path_never_leads_to_another_server(location in r"/?[a.@?#%\[][a1./@?#%\]é ]{0,8}") {
            if let Ok(target) = resolve(&parse("a:1").unwrap(), &location) {
                prop_assert_eq!(origin(&target), "http://a:1");
            }
        }
    }
}
