//! Runs the worker's command for a task, and converts its exit status and output into a result.

use std::io;
use std::path::Path;
use std::time::Duration;

use gossip_api::current::Run;
use tokio::sync::mpsc;

use super::input_argument::{runner_of_input, with_input};
use crate::args::WorkArgs;
use crate::digits;
use crate::exit::Failure;
use crate::supervisor::{Capture, Command, Control, End, Ended, check_program};

/// Refuses a command that cannot start, or that would run the input as shell code.
pub(super) fn check(args: &WorkArgs) -> Result<(), Failure> {
    if args.arg
        && let Some(runner) = runner_of_input(&args.command)
    {
        let problem = format!(
            "using {{}} as the program or in a shell script would let tasks run any \
             command, in this case through `{runner}`"
        );
        return Err(Failure::input(problem).hint(
            "pass the input as a positional parameter, after the script and a name for $0: sh -c 'wc -c \"$1\"' sh \
             {}. su and runuser require -- after the script. Alternatively, move the command to a script file, \
             where {} is not substituted",
        ));
    }
    args.command.first().map_or(Ok(()), |program| check_program(program)).map_err(|error| cannot_start(args, &error))
}

pub(super) fn cannot_start(args: &WorkArgs, error: &io::Error) -> Failure {
    let program = args.command.first().map(|program| program.to_string_lossy()).unwrap_or_default();
    Failure::failed(format!("cannot start {program}: {error}"))
}

/// Starts the command for an order of the agent.
pub(super) fn start(
    args: &WorkArgs,
    socket: &Path,
    order: &Run,
    max_output: usize,
    parts: Option<mpsc::UnboundedSender<Vec<u8>>>,
) -> io::Result<(Control, impl Future<Output = Ended> + use<>)> {
    let mut input = digits::join(order.data.as_deref(), order.data_hex.as_deref());
    if args.newline && !input.ends_with(b"\n") {
        input.push(b'\n');
    }
    let words = if args.arg { with_input(&args.command, &std::mem::take(&mut input)) } else { args.command.clone() };
    let variables = vec![
        ("GOSSIP_TASK", order.task.clone().into()),
        ("GOSSIP_TRY", order.attempt.to_string().into()),
        ("GOSSIP_CAN", order.can.clone().into()),
        ("GOSSIP_SOCKET", socket.into()),
    ];
    let time = order.timeout_ms.map(Duration::from_millis);
    let command = Command { words, variables, grace: args.grace };
    Capture { input, time, max_output: Some(max_output), keeps_errors: true, parts }.start(&command)
}

/// The result of a run, or the reason of its failure with its output and the end of its standard error.
pub(super) fn result(ended: Ended, order: &Run, max_output: usize) -> Result<Vec<u8>, String> {
    let (cause, output) = match ended.end {
        End::Exited(status) if status.success() => return Ok(ended.output),
        End::Exited(status) => (status.to_string(), ended.output.as_slice()),
        End::TimedOut => {
            let limit = Duration::from_millis(order.timeout_ms.unwrap_or_default());
            (format!("took longer than {limit:?}"), &[][..])
        }
        End::TooLong => (
            format!("the output is longer than {max_output} bytes: store it elsewhere and print its location instead"),
            &[][..],
        ),
        End::Unknown(error) => (format!("cannot wait for the command: {error}"), &[][..]),
    };
    let (output, errors) = (String::from_utf8_lossy(output), String::from_utf8_lossy(&ended.errors));
    // The agent cuts off the end of a reason that is too long.
    let room = max_output.min(gossip_tasks::LARGE).saturating_sub(cause.len() + errors.len() + 4);
    let output: String =
        output.char_indices().take_while(|(at, c)| at + c.len_utf8() <= room).map(|(_, c)| c).collect();
    let parts = [&cause, output.trim(), errors.trim()];
    Err(parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join(": "))
}
