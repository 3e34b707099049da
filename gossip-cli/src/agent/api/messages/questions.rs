//! Programs that answer queries over a stream.

use gossip_api::current::{AnswerQuestion, Answered, Question, ServeQuery};
use gossip_mesh::BoxError;
use gossip_mesh::queries::Request;
use tokio::sync::{mpsc, oneshot};

use crate::agent::api::error::ApiError;
use crate::agent::api::http::request::bytes;
use crate::agent::api::http::stream::{self, Stream};
use crate::agent::api::state::State;
use crate::agent::questions::Reply;
use crate::task;

/// Streams the questions of a query to a program, as long as it reads.
pub(crate) fn serve(state: &State, ServeQuery { name }: ServeQuery) -> Result<Stream<Question>, ApiError> {
    let (mesh, questions) = (state.mesh.clone(), state.questions.clone());
    let (ask, mut asked) = mpsc::channel(1);
    {
        // Two programs must not both find the name free.
        let _turn = questions.lock();
        if mesh.is_serving(&name) {
            return Err(ApiError::failed(format!("the query {name:?} has a handler on this agent already"))
                .hint("stop the existing handler, or choose another name"));
        }
        mesh.serve(&name, move |request| pass_on(ask.clone(), request))?;
    }
    let (to, lines) = stream::channel(1);
    task::spawn(async move {
        let mut next = Question::Start;
        while to.send(&next).await {
            next = tokio::select! {
                question = asked.recv() => match question {
                    Some((request, reply)) => questions.open(&name, request, reply),
                    None => break,
                },
                () = to.closed() => break,
            };
        }
        // The channel is closed if a reload has given the name to a command.
        if !asked.is_closed() {
            mesh.stop_serving(&name);
        }
        questions.lock().replies.retain(|_, (of, _)| *of != name);
    });
    Ok(lines)
}

async fn pass_on(ask: mpsc::Sender<(Request, Reply)>, request: Request) -> Result<Vec<u8>, BoxError> {
    const GONE: &str = "the query handler disconnected";
    let (reply, answer) = oneshot::channel();
    ask.send((request, reply)).await.map_err(|_| GONE)?;
    drop(ask);
    Ok(answer.await.map_err(|_| GONE)??)
}

/// Passes a program's answer on to the member that asked.
pub(crate) fn answer(state: &State, request: AnswerQuestion) -> Result<Answered, ApiError> {
    let AnswerQuestion { question, data, data_hex, error } = request;
    let data = bytes("data", data, data_hex)?;
    let reply = state.questions.lock().replies.remove(&question);
    if reply.is_some_and(|(_, reply)| reply.send(error.map_or(Ok(data), Err)).is_ok()) {
        return Ok(Answered { question });
    }
    Err(ApiError::not_found(format!("query {question} is not waiting for an answer"))
        .hint("it has already been answered, or has timed out"))
}
