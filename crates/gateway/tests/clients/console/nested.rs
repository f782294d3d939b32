//! The console in the router of an application, at a replica without data.

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::middleware::map_request;
use http::StatusCode;
use quorate_gateway::{ConsoleSettings, Gateway};
use tower::ServiceExt as _;

use crate::users::enable;
use crate::without_data::ReplicaPair;

async fn only_staff(request: Request) -> Result<Request, StatusCode> {
    Some(request).filter(|it| it.headers().contains_key("staff")).ok_or(StatusCode::IM_A_TEAPOT)
}

#[test]
fn a_nested_console_has_its_own_path_and_the_middleware_of_the_application() {
    let pair = ReplicaPair::start();
    enable(&pair);
    let console = Gateway::for_replica(&pair.other).into_console(ConsoleSettings::default());
    let app = Router::new().nest("/admin", console.layer(map_request(only_staff)));
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let send = |request: http::request::Builder, body: &'static str| {
        let request = request.header("host", "localhost").header("x-quorate-console", 1);
        runtime.block_on(app.clone().oneshot(request.body(Body::from(body)).unwrap())).unwrap()
    };
    assert_eq!(send(Request::get("/admin/console"), "").status(), 418);
    assert_eq!(send(Request::get("/admin/console").header("staff", 1), "").status(), 200);
    let post = |path: &str| Request::post(format!("/admin/{path}")).header("staff", 1);
    assert_eq!(send(post("v3/kv/range"), "{}").status(), 404);
    let login = send(post("console/api/login"), r#"{"user":"root","password":"root"}"#);
    let (cookie, rules) = login.headers()["set-cookie"].to_str().unwrap().split_once(';').unwrap();
    assert!(rules.contains("Path=/admin/console;"), "{rules}");
    for call in ["cluster", "leases", "deliveries", "limits", "users"] {
        let request = || post(&format!("console/api/{call}"));
        assert_eq!(send(request(), "{}").status(), 401, "{call}");
        assert_eq!(
            send(request().header("cookie", cookie), r#"{"prefix":""}"#).status(),
            200,
            "{call}"
        );
    }
}
