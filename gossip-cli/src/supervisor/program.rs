//! Checks whether a program can be started, without starting it.

use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, ErrorKind, Read as _};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{Access, access};
use rustix::io::Errno;

/// Fails if the program, or the interpreter in its first line, is missing or not executable.
pub(crate) fn check_program(program: &OsStr) -> io::Result<()> {
    let mut start = Vec::new();
    // A program need not be readable.
    let is_read = File::open(find(program)?).and_then(|file| file.take(256).read_to_end(&mut start)).is_ok();
    if is_read && !start.starts_with(b"#!") && !start.contains(&0) {
        return Err(io::Error::new(
            ErrorKind::InvalidData,
            "a script must begin with a shebang line, such as #!/bin/sh",
        ));
    }
    let line = start.strip_prefix(b"#!").and_then(|rest| rest.split(|byte| *byte == b'\n').next());
    let words = line.unwrap_or_default().split(|byte| b" \t".contains(byte)).filter(|word| !word.is_empty());
    let (interpreter, argument) = match words.map(OsStr::from_bytes).collect::<Vec<_>>()[..] {
        [env, name] if Path::new(env).ends_with("env") && !name.as_bytes().starts_with(b"-") => (env, Some(name)),
        [interpreter, ..] => (interpreter, None),
        [] => return Ok(()),
    };
    let missing =
        |name: &OsStr, error: io::Error| io::Error::new(error.kind(), format!("interpreter {name:?}: {error}"));
    executable(interpreter.into()).map_err(|error| missing(interpreter, error))?;
    argument.map_or(Ok(()), |name| find(name).map(drop).map_err(|error| missing(name, error)))
}

/// Whether a spawn error is caused by the program itself, rather than its arguments or a transient resource shortage.
pub(crate) fn is_unusable(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::PermissionDenied | ErrorKind::NotADirectory)
        || Errno::from_io_error(error) == Some(Errno::NOEXEC)
}

/// Finds a program as `execvp` does.
fn find(program: &OsStr) -> io::Result<PathBuf> {
    if program.as_bytes().contains(&b'/') {
        return executable(program.into());
    }
    let folders = std::env::var_os("PATH").unwrap_or_else(|| "/usr/local/bin:/usr/bin:/bin".into());
    let found = std::env::split_paths(&folders).find_map(|folder| executable(folder.join(program)).ok());
    found.ok_or_else(|| io::Error::new(ErrorKind::NotFound, "no such program in PATH"))
}

fn executable(path: PathBuf) -> io::Result<PathBuf> {
    access(&path, Access::EXEC_OK)?;
    if path.is_file() { Ok(path) } else { Err(Errno::ACCESS.into()) }
}
