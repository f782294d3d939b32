//! The files of the console, which are part of the program.

use std::sync::Arc;

use axum::Extension;
use axum::extract::{Path, State};
use axum::response::{IntoResponse as _, Response};
use http::header::{CONTENT_SECURITY_POLICY, CONTENT_TYPE};
use http::{HeaderName, StatusCode};

use super::Console;
use super::guard::POLICY;
use super::visitor::Admission;

/// Serves the page. It may load images from the other members: when this member is lost, it finds
/// a console that works by loading its icon.
pub(super) async fn page(
    State(console): State<Arc<Console>>,
    Extension(admission): Extension<Admission>,
) -> Response {
    let mut policy = POLICY.to_owned();
    if admission.visitor.is_some() {
        for neighbor in console.neighbors.list(&console.gateway.operator).await {
            policy += &format!(" {}/console/icon.svg", neighbor.origin);
        }
    }
    let kind = "text/html; charset=utf-8".to_owned();
    ([(CONTENT_TYPE, kind), (CONTENT_SECURITY_POLICY, policy)], PAGE).into_response()
}

pub(super) async fn file(Path(name): Path<String>) -> Response {
    if name == "icon.svg" {
        let readers = (HeaderName::from_static("cross-origin-resource-policy"), "cross-origin");
        return ([(CONTENT_TYPE, "image/svg+xml"), readers], ICON).into_response();
    }
    let kind = match name.ends_with(".css") {
        true => "text/css; charset=utf-8",
        false => "text/javascript; charset=utf-8",
    };
    match FILES.iter().find(|(known, _)| *known == name) {
        Some((_, content)) => ([(CONTENT_TYPE, kind)], *content).into_response(),
        None => (StatusCode::NOT_FOUND, "404 page not found\n").into_response(),
    }
}

const PAGE: &str = include_str!("../../console/index.html");
const ICON: &str = include_str!("../../console/icon.svg");

/// The page names each of these, so that the browser requests all of them at once.
const FILES: &[(&str, &str)] = &[
    ("base.css", include_str!("../../console/base.css")),
    ("pages.css", include_str!("../../console/pages.css")),
    ("api.js", include_str!("../../console/api.js")),
    ("app.js", include_str!("../../console/app.js")),
    ("bytes.js", include_str!("../../console/bytes.js")),
    ("charts.js", include_str!("../../console/charts.js")),
    ("cluster.js", include_str!("../../console/cluster.js")),
    ("connection.js", include_str!("../../console/connection.js")),
    ("diff.js", include_str!("../../console/diff.js")),
    ("dom.js", include_str!("../../console/dom.js")),
    ("editor.js", include_str!("../../console/editor.js")),
    ("format.js", include_str!("../../console/format.js")),
    ("history.js", include_str!("../../console/history.js")),
    ("keys.js", include_str!("../../console/keys.js")),
    ("leases.js", include_str!("../../console/leases.js")),
    ("locks.js", include_str!("../../console/locks.js")),
    ("login.js", include_str!("../../console/login.js")),
    ("members.js", include_str!("../../console/members.js")),
    ("route.js", include_str!("../../console/route.js")),
    ("tree.js", include_str!("../../console/tree.js")),
    ("values.js", include_str!("../../console/values.js")),
    ("watch.js", include_str!("../../console/watch.js")),
    ("widgets.js", include_str!("../../console/widgets.js")),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_names_every_file() {
        for (name, _) in FILES {
            assert!(PAGE.contains(&format!("\"/console/{name}\"")), "{name}");
        }
    }

    #[test]
    fn all_files_together_are_smaller_than_300_kb() {
        let size: usize = FILES.iter().map(|(_, content)| content.len()).sum();
        assert!(size + PAGE.len() + ICON.len() < 300_000, "{size}");
    }
}
