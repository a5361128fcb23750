//! The command line of a campaign.

use std::time::Duration;

use super::planted::Planted;

#[derive(Default)]
pub struct Options {
    pub rounds: Option<usize>,
    pub duration: Option<Duration>,
    /// Runs only this history.
    pub history: Option<u64>,
    pub seed: u64,
    /// If it is `None`, every second shard is durable.
    pub is_durable: Option<bool>,
    /// Only faults whose name contains this are picked.
    pub only: String,
    /// Leaves out the firewall and full disks, which need namespaces.
    pub is_plain: bool,
    pub planted: Option<&'static Planted>,
}

impl Options {
    /// `None` if the arguments are wrong.
    pub fn parse(arguments: &[&str]) -> Option<Self> {
        let mut options = Self { seed: 1, ..Self::default() };
        let mut words = arguments.iter().copied();
        while let Some(word) = words.next() {
            match word {
                "--rounds" => {
                    options.rounds = Some(words.next()?.parse().ok().filter(|&it| it > 0)?)
                }
                "--minutes" => {
                    let minutes: f64 = words.next()?.parse().ok().filter(|&it| it > 0.0)?;
                    options.duration = Some(Duration::try_from_secs_f64(60.0 * minutes).ok()?);
                }
                "--history" => options.history = Some(words.next()?.parse().ok()?),
                "--seed" => options.seed = words.next()?.parse().ok()?,
                "--only" => options.only = words.next()?.into(),
                "--memory" if options.is_durable != Some(true) => options.is_durable = Some(false),
                "--durable" if options.is_durable != Some(false) => options.is_durable = Some(true),
                "--plain" => options.is_plain = true,
                _ => return None,
            }
        }
        let ends =
            options.rounds.is_some() || options.duration.is_some() || options.history.is_some();
        ends.then_some(options)
    }

    pub fn to_find(planted: &'static Planted) -> Self {
        Self {
            rounds: Some(planted.rounds),
            seed: 1,
            is_durable: Some(false),
            only: planted.fault.into(),
            is_plain: true,
            planted: Some(planted),
            ..Self::default()
        }
    }

    /// The command that runs the same shard through the same faults.
    pub fn repeat_command(&self, history: u64) -> String {
        let mut command =
            format!("scripts/soak.sh --processes --history {history} --seed {}", self.seed);
        if let Some(is_durable) = self.is_durable {
            command += if is_durable { " --durable" } else { " --memory" };
        }
        if self.is_plain {
            command += " --plain";
        }
        if !self.only.is_empty() {
            command += &format!(" --only \"{}\"", self.only);
        }
        command
    }
}
