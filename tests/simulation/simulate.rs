//! `scripts/simulate.sh`: runs seeds, or one seed again with its transcript.

use simulator::sim;

use std::io::{IsTerminal, Write};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use sim::campaign::{Campaign, Record};
use sim::coverage::{Count, Coverage, Pairs};
use sim::faults::Fault;
use sim::plan::{Choice, Feature, Plan, Profile, Request};
use sim::run::{run, run_world, Outcome};
use sim::situations::Situation;
use sim::table::{Listed, Set};
use sim::trace::Detail;
use sim::world::World;

/// What the command line asks for.
struct Options {
    /// With the first seed.
    request: Request,
    is_single: bool,
    seeds: Option<u64>,
    limit: Option<Duration>,
    transcript: Option<String>,
    hashes: Option<String>,
    /// The file for what the seeds have not reached.
    coverage: Option<String>,
    play: Option<String>,
    /// The file to which each seed's record is appended.
    records: Option<String>,
    /// A file of records to judge as one campaign.
    judge: Option<String>,
}

fn main() -> ExitCode {
    if std::env::args().any(|it| it == "--help") {
        println!("{}", usage());
        return ExitCode::SUCCESS;
    }
    let options = match parse(std::env::args().skip(1)) {
        Ok(options) => options,
        Err(text) => {
            eprintln!("{text}\n\n{}", usage());
            return ExitCode::from(2);
        }
    };
    // A panic of the code under test is reported with its seed.
    std::panic::set_hook(Box::new(|_| {}));
    let result = match (&options.play, &options.hashes, &options.judge) {
        (Some(path), _, _) => play(path),
        (_, Some(path), _) => hash_traces(&options, path),
        (_, _, Some(path)) => judge(path),
        _ if options.is_single => run_one(&options),
        _ => run_many(&options),
    };
    match result {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(text) => {
            eprintln!("{text}");
            ExitCode::FAILURE
        }
    }
}

fn names<T: Listed>() -> String {
    T::ALL.iter().map(|it| it.name()).collect::<Vec<_>>().join(", ")
}

fn usage() -> String {
    format!(
        "simulate [--seeds N] [--first S] [--minutes M] [--coverage FILE] [--hashes FILE] [--records FILE] [CHOICE]\n\
         simulate --seed S [--transcript FILE] [CHOICE]\n\
         simulate --judge RECORDS\n\
         simulate --play SCENARIO\n\
         CHOICE: [--profile P] [--with NAME,NAME] [--without NAME,NAME] [--only FAULT,FAULT]\n\n\
         profiles: {}\n\nfeatures: {}\n\nfaults: {}",
        names::<Profile>(),
        names::<Feature>(),
        names::<Fault>(),
    )
}

fn parse(mut arguments: impl Iterator<Item = String>) -> Result<Options, String> {
    let mut options = Options {
        request: Request::new(0, Profile::Default),
        is_single: false,
        seeds: None,
        limit: None,
        transcript: None,
        hashes: None,
        coverage: None,
        play: None,
        records: None,
        judge: None,
    };
    while let Some(name) = arguments.next() {
        let value = arguments.next().ok_or(format!("{name} needs a value"))?;
        let number =
            || value.parse::<u64>().map_err(|_| format!("{name}: {value} is not a number"));
        let request = &mut options.request;
        match name.as_str() {
            "--seed" => (request.seed, options.is_single) = (number()?, true),
            "--first" => request.seed = number()?,
            "--seeds" => options.seeds = Some(number()?),
            "--minutes" => options.limit = Some(Duration::from_secs(number()?.saturating_mul(60))),
            "--profile" => {
                request.profile =
                    Profile::named(&value).ok_or(format!("no profile is called {value}"))?
            }
            "--with" => request.with = request.with.and(&value)?,
            "--without" => request.without = request.without.and(&value)?,
            "--only" => {
                let only = Choice::default().and(&value)?.faults;
                request.without.faults = Fault::ALL
                    .iter()
                    .copied()
                    .filter(|&it| !only.has(it))
                    .fold(request.without.faults, Set::with);
            }
            "--transcript" => options.transcript = Some(value),
            "--hashes" => options.hashes = Some(value),
            "--coverage" => options.coverage = Some(value),
            "--records" => options.records = Some(value),
            "--judge" => options.judge = Some(value),
            "--play" => options.play = Some(value),
            _ => return Err(format!("{name} is unknown")),
        }
    }
    Ok(options)
}

impl Options {
    fn requests(&self) -> impl Iterator<Item = Request> + '_ {
        let count = self.seeds.unwrap_or(if self.limit.is_some() { u64::MAX } else { 200 });
        let started = Instant::now();
        (self.request.seed..self.request.seed.saturating_add(count))
            .take_while(move |_| self.limit.is_none_or(|limit| started.elapsed() < limit))
            .map(|seed| Request { seed, ..self.request })
    }
}

fn write(path: &str, text: &str) -> Result<(), String> {
    std::fs::write(path, text).map_err(|error| format!("{path}: {error}"))
}

/// Appends with a single write, so that several processes can share the file.
fn append(path: &str, record: &Record) -> Result<(), String> {
    let file = std::fs::OpenOptions::new().create(true).append(true).open(path);
    file.and_then(|mut file| file.write_all((record.to_line() + "\n").as_bytes()))
        .map_err(|error| format!("{path}: {error}"))
}

fn judge(path: &str) -> Result<bool, String> {
    let text = std::fs::read_to_string(path).map_err(|error| format!("{path}: {error}"))?;
    let mut campaign = Campaign::default();
    for (number, line) in (1..).zip(text.lines()) {
        campaign.add(Record::from_line(line).map_err(|error| format!("{path}:{number}: {error}"))?);
    }
    println!("{campaign}");
    Ok(campaign.has_passed())
}

/// Prints what the commands of a scenario lead to now.
fn play(path: &str) -> Result<bool, String> {
    let text = std::fs::read_to_string(path).map_err(|error| format!("{path}: {error}"))?;
    print!("{}", sim::transcript::play(&text)?);
    Ok(true)
}

fn run_one(options: &Options) -> Result<bool, String> {
    let outcome = run(options.request, Detail::Everything);
    let name =
        format!("simulation-{}-{}.txt", outcome.request.profile.name(), outcome.request.seed);
    let temporary =
        outcome.violation.as_ref().map(|_| std::env::temp_dir().join(name).display().to_string());
    report(&outcome);
    if let Some(path) = options.transcript.clone().or(temporary) {
        write(&path, &outcome.trace)?;
        println!("transcript: {path}");
    }
    println!("features: {:?}\nfaults: {:?}", outcome.features, outcome.faults);
    println!("{}\n{}", outcome.coverage, outcome.record);
    Ok(outcome.violation.is_none())
}

/// The command repeats the failure and writes its transcript.
fn report(outcome: &Outcome) {
    if let Some(violation) = &outcome.violation {
        println!("{} | {:.600}", outcome.request.command(), violation.to_string());
    }
}

fn run_many(options: &Options) -> Result<bool, String> {
    let (started, is_terminal) = (Instant::now(), std::io::stderr().is_terminal());
    let (mut total, mut pairs, mut done, mut failed) =
        (Coverage::default(), Pairs::default(), 0, 0);
    let mut awaited = options.coverage.as_ref().map_or(Set::default(), |_| Set::of(Situation::ALL));
    let mut lines = String::new();
    let mut campaign = Campaign::default();
    for request in options.requests() {
        let mut world = World::new(Plan::new(request), Detail::Nothing);
        world.awaited = awaited;
        let outcome = run_world(world);
        campaign.add(outcome.record);
        if let Some(path) = &options.records {
            append(path, &outcome.record)?;
        }
        total.add(&outcome.coverage);
        pairs.add(outcome.features, outcome.faults);
        for situation in awaited.iter().filter(|&it| !outcome.awaited.has(it)) {
            lines +=
                &format!("seed {} reaches {situation:?}: {}\n", request.seed, situation.name());
        }
        (done, failed, awaited) =
            (done + 1, failed + u64::from(outcome.violation.is_some()), outcome.awaited);
        if is_terminal {
            eprint!("\r\x1b[K");
        }
        report(&outcome);
        if is_terminal {
            eprint!("{done} seeds, {failed} failed, {} s", started.elapsed().as_secs());
            _ = std::io::stderr().flush();
        }
    }
    if is_terminal {
        eprintln!();
    }
    let rate = total.simulated_ms as f64 / 1_000.0 / started.elapsed().as_secs_f64();
    println!("{total}; {rate:.0} simulated seconds per second");
    let possible = Pairs::possible();
    let missing: Vec<String> = possible
        .all()
        .filter(|&it| !pairs.has(it))
        .map(|(one, other)| format!("no seed has {one} with {other}\n"))
        .collect();
    let count = possible.all().count();
    println!("{} of {count} possible pairs of features and faults have met; --coverage FILE lists the others", count - missing.len());
    if let Some(path) = &options.coverage {
        lines.extend(awaited.iter().map(|it| format!("no seed reaches {it:?}: {}\n", it.name())));
        lines.extend(
            Count::ALL
                .iter()
                .filter(|&&it| total.of(it) == 0)
                .map(|it| format!("no {}\n", it.name())),
        );
        write(path, &(lines + &missing.concat()))?;
    }
    println!("{campaign}");
    Ok(campaign.has_passed())
}

/// Writes a line for each seed. It changes if any event, delivery, fault or message differs, or
/// occurs at another microsecond.
fn hash_traces(options: &Options, path: &str) -> Result<bool, String> {
    let line = |request: Request| {
        let outcome = run(request, Detail::Story);
        let counts = format!("{:?}", outcome.coverage);
        let hash = twox_hash::XxHash3_64::oneshot_with_seed(outcome.hash, counts.as_bytes());
        format!("{} {} {hash:016x}\n", request.profile.name(), request.seed)
    };
    write(path, &options.requests().map(line).collect::<String>()).map(|()| true)
}
