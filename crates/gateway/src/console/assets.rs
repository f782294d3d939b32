//! The files of the console, which are part of the program.

use std::sync::{Arc, LazyLock};

use axum::Extension;
use axum::extract::{Path, State};
use axum::response::{IntoResponse as _, Response};
use http::header::{CONTENT_SECURITY_POLICY, CONTENT_TYPE};
use http::{HeaderName, StatusCode, Uri};

use super::Console;
use super::guard::POLICY;
use super::visitor::GuardVerdict;

/// Serves the page. It may load images from the other members: when this member is lost, it finds
/// a console that works by loading its icon.
pub(super) async fn page(
    State(console): State<Arc<Console>>,
    Extension(admission): Extension<GuardVerdict>,
    uri: Uri,
) -> Response {
    let mut policy = POLICY.to_owned();
    if admission.visitor.is_some() {
        for neighbor in console.neighbors.list(&console.gateway.host).await {
            policy += &format!(" {}/console/icon.svg", neighbor.origin);
        }
    }
    let kind = "text/html; charset=utf-8".to_owned();
    // Its links are relative, because the application may nest the console anywhere.
    let page =
        PAGE.replace("./console/", if uri.path().ends_with('/') { "./" } else { "./console/" });
    ([(CONTENT_TYPE, kind), (CONTENT_SECURITY_POLICY, policy)], page).into_response()
}

pub(super) async fn file(Path(name): Path<String>) -> Response {
    static SCRIPT: LazyLock<String> = LazyLock::new(|| join(MODULES));
    match name.as_str() {
        "console.css" => ([(CONTENT_TYPE, "text/css; charset=utf-8")], STYLE).into_response(),
        "console.js" => {
            ([(CONTENT_TYPE, "text/javascript; charset=utf-8")], SCRIPT.as_str()).into_response()
        }
        "icon.svg" => {
            let readers = (HeaderName::from_static("cross-origin-resource-policy"), "cross-origin");
            ([(CONTENT_TYPE, "image/svg+xml"), readers], ICON).into_response()
        }
        _ => (StatusCode::NOT_FOUND, "404 page not found\n").into_response(),
    }
}

/// Joins modules into one by leaving out their imports, because a request for each would double the
/// time to load the page. So imports must not rename, and names at the top level of the modules
/// must be unique. A browser refuses a script that declares one twice.
fn join(modules: &[&str]) -> String {
    let mut script = String::new();
    let mut is_import = false;
    for line in modules.iter().flat_map(|module| module.lines()) {
        if is_import || line.starts_with("import ") {
            is_import = !line.ends_with(';');
        } else {
            script.extend([line, "\n"]);
        }
    }
    script
}

const PAGE: &str = include_str!("../../console/index.html");
const ICON: &str = include_str!("../../console/icon.svg");
const STYLE: &str =
    concat!(include_str!("../../console/base.css"), include_str!("../../console/pages.css"));

/// `app.js` is last, because it starts the console.
const MODULES: &[&str] = &[
    include_str!("../../console/api.js"),
    include_str!("../../console/bytes.js"),
    include_str!("../../console/charts.js"),
    include_str!("../../console/cluster.js"),
    include_str!("../../console/connection.js"),
    include_str!("../../console/deliveries.js"),
    include_str!("../../console/diff.js"),
    include_str!("../../console/dom.js"),
    include_str!("../../console/editor.js"),
    include_str!("../../console/format.js"),
    include_str!("../../console/history.js"),
    include_str!("../../console/keys.js"),
    include_str!("../../console/leases.js"),
    include_str!("../../console/locks.js"),
    include_str!("../../console/login.js"),
    include_str!("../../console/members.js"),
    include_str!("../../console/points.js"),
    include_str!("../../console/recipes.js"),
    include_str!("../../console/repairs.js"),
    include_str!("../../console/revisions.js"),
    include_str!("../../console/route.js"),
    include_str!("../../console/tenants.js"),
    include_str!("../../console/tree.js"),
    include_str!("../../console/undo.js"),
    include_str!("../../console/values.js"),
    include_str!("../../console/watch.js"),
    include_str!("../../console/widgets.js"),
    include_str!("../../console/app.js"),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn modules_are_joined_without_their_imports() {
        let modules = ["export const a = 1;\n", "import {\n  a,\n} from \"./a.js\";\nuse(a);\n"];
        assert_eq!(join(&modules), "export const a = 1;\nuse(a);\n");
    }
}
