//! Responses that contain the input or the result of a task, which may be too large to copy.

use std::marker::PhantomData;

use gossip_api::current::{Json as _, Task, TaskInput};
use gossip_mesh::Bytes;
use serde::Serialize;

use super::http::answer::{Answer, Reply};
use super::http::stream;
use crate::{digits, task};

/// Inputs and results up to this length are shown in one piece.
const SHORT: usize = 64 << 10;

/// A response with the input or the result of a task.
pub(super) struct Shown<T>(Answer, PhantomData<T>);

impl<T> Reply<T> for Shown<T> {
    fn into_answer(self) -> Answer {
        self.0
    }
}

impl<T: Serialize + Send + Sync + 'static> Shown<T> {
    /// Responds with `object` and one more field, which is encoded as the client reads.
    fn in_pieces(object: T, name: &'static str, bytes: Bytes) -> Self {
        let (mut to, line) = stream::writer();
        task::spawn(async move {
            to.write(&object, Some((name, &bytes))).await;
            to.flush().await;
        });
        Self(line.into_pieces(), PhantomData)
    }
}

impl Shown<Task> {
    pub(super) fn task(mut task: Task, result: Option<Bytes>) -> Self {
        if let Some(result) = result {
            if result.len() > SHORT {
                return Self::in_pieces(task, "result", result);
            }
            (task.result, task.result_hex) = digits::split(&result);
        }
        Self(Answer::Json(task.to_json()), PhantomData)
    }
}

impl Shown<TaskInput> {
    pub(super) fn input(mut input: TaskInput, data: Bytes) -> Self {
        if data.len() > SHORT {
            return Self::in_pieces(input, "data", data);
        }
        (input.data, input.data_hex) = digits::split(&data);
        Self(Answer::Json(input.to_json()), PhantomData)
    }
}
