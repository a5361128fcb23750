//! The result of one run of `mako-raft status --json`.

use std::process::Output;

use serde_json::Value;

pub struct Status {
    is_ok: bool,
    /// What each replica has answered.
    answers: Vec<Value>,
    problem: String,
}

impl Status {
    pub fn from_output(output: &Output) -> Self {
        let problem = String::from_utf8_lossy(&output.stderr).into_owned();
        let answers = serde_json::from_slice(&output.stdout)
            .unwrap_or_else(|error| panic!("mako-raft status printed no list: {error}: {problem}"));
        Self { is_ok: output.status.success(), answers, problem }
    }

    /// Whether it has exited with 0.
    pub fn is_ok(&self) -> bool {
        self.is_ok
    }

    /// Its explanation of an exit status other than 0.
    pub fn problem(&self) -> &str {
        &self.problem
    }

    /// How many replicas may be lost with their disks, according to the leader of the latest term.
    pub fn failure_tolerance(&self) -> u64 {
        let replicas = self.answers.iter().map(|answer| &answer["replica"]);
        let leaders = replicas.filter(|replica| replica["role"] == "leader");
        let Some(leader) = leaders.max_by_key(|leader| leader["term"].as_u64()) else { return 0 };
        let survives = |what: &str| leader["survives"][what].as_u64().unwrap_or(0);
        survives("log").min(survives("databases"))
    }
}
