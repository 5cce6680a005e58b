//! The state machine and its routes: a list of lines that only grows.

use axum::{Router, extract::State, http::StatusCode, routing::get};
use driftless::{App, CallError, Context, Handle, Typed};
use serde::{Deserialize, Serialize};

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Journal(Vec<String>);

impl App for Journal {
    type Command = String;
    type Reply = usize; // The number of the new line.

    fn apply(&mut self, line: String, _: &mut Context<Self>) -> usize {
        self.0.push(line);
        self.0.len()
    }
}

pub(crate) type Member = Handle<Typed<Journal>>;
type Response = Result<String, (StatusCode, String)>;

pub(crate) fn routes() -> Router<Member> {
    Router::new().route("/lines", get(list).post(append))
}

async fn list(State(member): State<Member>) -> Response {
    let lines = member.read(|journal| journal.0.iter().flat_map(|line| [line, "\n"]).collect());
    lines.await.map_err(|error| failure(&error))
}

async fn append(State(member): State<Member>, text: String) -> Response {
    let number = member.call(text.trim().replace(['\r', '\n'], " ")).await;
    number.map(|number| format!("{number}\n")).map_err(|error| failure(&error))
}

/// Only after the status 503 is it certain that nothing was changed.
fn failure(error: &CallError) -> (StatusCode, String) {
    let may_be_done = error.may_be_done();
    let status =
        if may_be_done { StatusCode::GATEWAY_TIMEOUT } else { StatusCode::SERVICE_UNAVAILABLE };
    (status, format!("{error}\n"))
}
