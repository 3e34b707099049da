//! Reads the committed inputs. `fuzz/README.md` describes their files.

use std::path::Path;
use std::{fs, io};

/// Returns the name and the bytes of each input of a target: its packed corpus, and its findings.
///
/// # Errors
/// If a file cannot be read, or a line of the packed corpus is damaged.
pub fn corpus(target: &str) -> io::Result<Vec<(String, Vec<u8>)>> {
    let findings = Path::new(env!("CARGO_MANIFEST_DIR")).join("../corpus").join(target);
    let packed = findings.with_extension("hex");

    let mut inputs = Vec::new();
    for (line, number) in fs::read_to_string(&packed)?.lines().zip(1..) {
        let damaged = || io::Error::other(format!("{}:{number}: expected a name and bytes in hex", packed.display()));
        inputs.push(unpack(line).ok_or_else(damaged)?);
    }

    if findings.is_dir() {
        for entry in fs::read_dir(findings)? {
            let entry = entry?;
            inputs.push((entry.file_name().to_string_lossy().into_owned(), fs::read(entry.path())?));
        }
    }
    inputs.sort();
    Ok(inputs)
}

fn unpack(line: &str) -> Option<(String, Vec<u8>)> {
    let (name, hex) = line.split_once(' ')?;
    let byte = |at: usize| u8::from_str_radix(hex.get(at..at + 2)?, 16).ok();
    let bytes = (0..hex.len()).step_by(2).map(byte).collect::<Option<_>>()?;
    Some((name.to_owned(), bytes))
}
