//! Times and durations as people type and read them. A time is in milliseconds since 1970.

use std::time::{Duration, SystemTime};

use jiff::civil::Time;
use jiff::fmt::temporal::Pieces;
use jiff::tz::{AmbiguousOffset, TimeZone};
use jiff::{Span, SpanRelativeTo, Timestamp};

const FORMS: &str = "expected a time such as \"2027-01-05 14:04:59\" in the local zone, \
                     2027-01-05T14:04:59+01:00, or \"10min ago\"";

/// A time from the command line.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Moment {
    pub time: u64,
    /// It was given as a duration, so it is another time for each command.
    pub is_relative: bool,
}

impl Moment {
    pub fn parse(text: &str) -> Result<Self, String> {
        Self::parse_in(text, now(), local_zone())
    }

    fn parse_in(text: &str, now: u64, zone: Result<TimeZone, String>) -> Result<Self, String> {
        let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
        if let Some((length, word)) = text.split_at_checked(text.len().saturating_sub(3))
            && word.eq_ignore_ascii_case("ago")
        {
            let time = now.saturating_sub(milliseconds(duration(length)?));
            return Ok(Self { time, is_relative: true });
        }
        let time = timestamp(&text, zone)?.as_millisecond();
        Ok(Self { time: time.try_into().map_err(|_| "it is before 1970")?, is_relative: false })
    }
}

pub fn now() -> u64 {
    milliseconds(SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default())
}

pub fn milliseconds(duration: Duration) -> u64 {
    duration.as_millis().try_into().unwrap_or(u64::MAX)
}

/// RFC 3339 in the local zone, which `--time` reads as the same millisecond.
pub fn format(time: u64) -> String {
    let time = i64::try_from(time).ok().and_then(|it| Timestamp::from_millisecond(it).ok());
    let (time, zone) = (time.unwrap_or(Timestamp::MAX), local_zone().unwrap_or(TimeZone::UTC));
    format!("{:.3}", time.display_with_offset(zone.to_offset(time)))
}

pub fn duration(text: &str) -> Result<Duration, String> {
    let expected = || "expected a duration such as 90s, 10min, 36h or 7d, in lower case".to_owned();
    let span: Span = text.trim().parse().map_err(|_| expected())?;
    let length = span.to_duration(SpanRelativeTo::days_are_24_hours());
    let length = length.map_err(|_| "months and years vary in length; give days instead")?;
    Duration::try_from(length).ok().filter(|it| !it.is_zero()).ok_or_else(expected)
}

/// A machine without any zone uses UTC, as `date` does there.
fn local_zone() -> Result<TimeZone, String> {
    match (TimeZone::try_system(), std::env::var_os("TZ")) {
        (Err(_), Some(name)) => {
            Err(format!("the zone {name:?} in TZ is unknown; add an offset such as +01:00"))
        }
        (zone, _) => Ok(zone.unwrap_or(TimeZone::UTC)),
    }
}

fn timestamp(text: &str, local: Result<TimeZone, String>) -> Result<Timestamp, String> {
    let is_utc = |zone: &str| ["UTC", "GMT", "Z"].iter().any(|it| zone.eq_ignore_ascii_case(it));
    let joined = match text.rsplit_once(' ') {
        Some((time, zone)) if is_utc(zone) => format!("{time}Z"),
        Some((time, zone)) if zone.starts_with(['+', '-']) => format!("{time}{zone}"),
        _ => text.to_owned(),
    };
    let pieces = Pieces::parse(&joined).map_err(|_| objection(text))?;
    let time = pieces.time().ok_or("a date alone is ambiguous; add the time of day")?;
    let zone = match (pieces.to_numeric_offset(), pieces.to_time_zone()) {
        (Some(offset), _) => TimeZone::fixed(offset),
        (None, Ok(zone)) => zone.map_or(local, Ok)?,
        (None, Err(error)) => return Err(error.to_string()),
    };
    let candidates = zone.to_ambiguous_timestamp(pieces.date().to_datetime(time));
    match candidates.offset() {
        AmbiguousOffset::Fold { before, after } => Err(format!(
            "that time is ambiguous, because the clocks were set back; add {before} for the first \
             time that they showed it, or {after} for the second"
        )),
        AmbiguousOffset::Gap { .. } => {
            Err("the clocks skipped that time when they were set forward".to_owned())
        }
        AmbiguousOffset::Unambiguous { .. } => {
            candidates.unambiguous().map_err(|error| error.to_string())
        }
    }
}

/// Says why a text that someone may have meant as a time is not accepted.
fn objection(text: &str) -> String {
    let (rest, last) = text.rsplit_once(' ').unwrap_or(("", text));
    let cause = if duration(text).is_ok() && !text.contains(':') {
        "a duration needs the word \"ago\""
    } else if text.parse::<Time>().is_ok() {
        "a time without a date is ambiguous"
    } else if ["am", "pm"].iter().any(|it| text.to_lowercase().ends_with(it)) {
        "the hours must run from 00 to 23"
    } else if Pieces::parse(rest).is_ok() && last.chars().all(char::is_alphabetic) {
        "the abbreviation of a zone is ambiguous, so give its offset"
    } else if text.split(' ').next().is_some_and(|date| date.matches(['/', '.']).count() == 2) {
        "the order of day and month is ambiguous"
    } else {
        return FORMS.to_owned();
    };
    format!("{cause}; {FORMS}")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2027-01-05T13:05:00Z.
    const NOON: u64 = 1_799_154_300_000;

    fn parse(text: &str) -> Result<u64, String> {
        let zone = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        Moment::parse_in(text, NOON + 5_400_000, Ok(zone)).map(|it| it.time)
    }

    #[test]
    fn a_time_is_accepted_as_people_type_it() {
        for text in [
            "2027-01-05T13:05:00Z",
            "2027-01-05t13:05:00z",
            "2027-01-05T08:05:00.000-05:00",
            "2027-01-05 14:05",
            " 2027-01-05\u{a0}14:05:00 ",
            "2027-01-05 14:05:00,0004",
            "2027-01-05 13:05:00 UTC",
            "2027-01-05 14:05:00 +0100",
            "90m ago",
            "1 hour 30 minutes Ago",
            &format(NOON),
        ] {
            assert_eq!(parse(text), Ok(NOON), "{text}");
        }
    }

    #[test]
    fn an_ambiguous_time_is_refused_with_the_reason() {
        for (text, reason) in [
            ("2026-10-25 02:30", "add +02 for the first time that they showed it, or +01"),
            ("2027-03-28 02:30", "skipped"),
            ("14:05", "without a date"),
            ("2027-01-05", "time of day"),
            ("2027-01-05 14:05 CST", "abbreviation"),
            ("2027-01-05 2:05 PM", "00 to 23"),
            ("05/01/2027 14:05", "day and month"),
            ("10min", "\"ago\""),
            ("1 month ago", "vary in length"),
            ("1M ago", "lower case"),
            ("1969-01-05 14:05", "1970"),
            ("", "expected a time"),
        ] {
            assert!(parse(text).unwrap_err().contains(reason), "{text}: {:?}", parse(text));
        }
    }
}
