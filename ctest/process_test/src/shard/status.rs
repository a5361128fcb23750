//! The result of one run of `mako-raft status`.

use std::process::Output;

pub struct Status {
    is_ok: bool,
    /// Everything that it printed after the table of replicas.
    verdict: String,
}

impl Status {
    pub fn from_output(output: Output) -> Self {
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        let Some((_, verdict)) = text.split_once("\n\n") else {
            panic!("mako-raft status printed no table: {text}")
        };
        Self { is_ok: output.status.success(), verdict: verdict.to_owned() }
    }

    /// Whether it has exited with 0.
    pub fn is_ok(&self) -> bool {
        self.is_ok
    }

    pub fn verdict(&self) -> &str {
        &self.verdict
    }

    /// How many replicas may be lost with their disks. 0 if it does not say.
    pub fn failure_tolerance(&self) -> usize {
        let Some((_, rest)) = self.verdict.split_once("Failure tolerance: ") else { return 0 };
        rest.split(' ').next().and_then(|number| number.parse().ok()).expect(&self.verdict)
    }
}
