//! The files of the dashboard at `/`, which shows the cluster in a browser.
//!
//! Its source is `page/status` of the repository. `npm run build` there writes this package's folder `page`.

use super::page::Page;
use bytes::Bytes;

const HTML: &str = "text/html; charset=utf-8";
const TEXT: &str = "text/plain; charset=utf-8";
const CSS: &str = "text/css; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";

/// The page loads only its own files, talks only to its member, and cannot turn text into markup.
const FIELDS: [(&str, &[u8]); 4] = [
    (
        "content-security-policy",
        b"default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; \
          img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
          require-trusted-types-for 'script'",
    ),
    ("x-content-type-options", b"nosniff"),
    ("referrer-policy", b"no-referrer"),
    // The files change with an upgrade.
    ("cache-control", b"no-cache"),
];

/// The file of the page at this path, if there is one.
pub(super) fn file(path: &str) -> Option<Page> {
    let (content_type, text) = match path {
        "/" => (HTML, include_str!("../../page/index.html")),
        "/page/style.css" => (CSS, include_str!("../../page/style.css")),
        "/page/src/dom.js" => (SCRIPT, include_str!("../../page/src/dom.js")),
        "/page/status/format.js" => (SCRIPT, include_str!("../../page/status/format.js")),
        "/page/troubleshooting.md" => (TEXT, include_str!("../../page/troubleshooting.md")),
        "/page/status/help.js" => (SCRIPT, include_str!("../../page/status/help.js")),
        "/page/status/load.js" => (SCRIPT, include_str!("../../page/status/load.js")),
        "/page/status/login.js" => (SCRIPT, include_str!("../../page/status/login.js")),
        "/page/status/main.js" => (SCRIPT, include_str!("../../page/status/main.js")),
        "/page/status/members.js" => (SCRIPT, include_str!("../../page/status/members.js")),
        "/page/status/plots.js" => (SCRIPT, include_str!("../../page/status/plots.js")),
        "/page/status/report.js" => (SCRIPT, include_str!("../../page/status/report.js")),
        "/page/status/verdict.js" => (SCRIPT, include_str!("../../page/status/verdict.js")),
        _ => return None,
    };
    let text = Bytes::from_static(text.as_bytes());
    Some(Page { status: 200, content_type, text, more_fields: &FIELDS, ..Page::default() })
}
