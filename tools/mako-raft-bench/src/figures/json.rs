//! JSON as this program writes it: numbers have six digits, since nothing here is measured better, and in files the
//! outer levels have a line for each member, so that a difference between two files can be read.

use std::io::{self, Write};

use serde::Serialize;
use serde_json::ser::{Formatter, Serializer};

/// Members of a file's first two levels have lines of their own.
const BROKEN_LEVELS: usize = 2;

/// As a file.
pub fn file(value: &impl Serialize) -> String {
    write(value, BROKEN_LEVELS) + "\n"
}

fn write(value: &impl Serialize, broken: usize) -> String {
    let mut out = Vec::new();
    let layout = Layout { broken, depth: 0, has_members: false };
    value
        .serialize(&mut Serializer::with_formatter(&mut out, layout))
        .expect("what has only texts as keys can be written");
    String::from_utf8(out).expect("JSON is UTF-8")
}

struct Layout {
    /// So many levels have a line for each member.
    broken: usize,
    /// Lists and objects around the next value.
    depth: usize,
    /// Whether the list or object that was left last, or is written now, has any.
    has_members: bool,
}

impl Layout {
    fn begin<W: ?Sized + Write>(&mut self, out: &mut W, bracket: &[u8]) -> io::Result<()> {
        self.depth += 1;
        self.has_members = false;
        out.write_all(bracket)
    }

    fn end<W: ?Sized + Write>(&mut self, out: &mut W, bracket: &[u8]) -> io::Result<()> {
        self.depth -= 1;
        if self.has_members && self.depth < self.broken {
            self.break_line(out)?;
        }
        self.has_members = true;
        out.write_all(bracket)
    }

    fn begin_member<W: ?Sized + Write>(&mut self, out: &mut W, first: bool) -> io::Result<()> {
        self.has_members = true;
        if !first {
            out.write_all(b",")?;
        }
        if self.depth <= self.broken {
            self.break_line(out)
        } else {
            Ok(())
        }
    }

    fn break_line<W: ?Sized + Write>(&self, out: &mut W) -> io::Result<()> {
        write!(out, "\n{:1$}", "", self.depth)
    }
}

impl Formatter for Layout {
    fn write_f64<W: ?Sized + Write>(&mut self, out: &mut W, value: f64) -> io::Result<()> {
        let rounded: f64 = format!("{value:.5e}").parse().unwrap_or(value);
        write!(out, "{rounded}")
    }

    fn begin_array<W: ?Sized + Write>(&mut self, out: &mut W) -> io::Result<()> {
        self.begin(out, b"[")
    }

    fn end_array<W: ?Sized + Write>(&mut self, out: &mut W) -> io::Result<()> {
        self.end(out, b"]")
    }

    fn begin_array_value<W: ?Sized + Write>(&mut self, out: &mut W, first: bool) -> io::Result<()> {
        self.begin_member(out, first)
    }

    fn begin_object<W: ?Sized + Write>(&mut self, out: &mut W) -> io::Result<()> {
        self.begin(out, b"{")
    }

    fn end_object<W: ?Sized + Write>(&mut self, out: &mut W) -> io::Result<()> {
        self.end(out, b"}")
    }

    fn begin_object_key<W: ?Sized + Write>(&mut self, out: &mut W, first: bool) -> io::Result<()> {
        self.begin_member(out, first)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn numbers_have_six_digits_and_no_more() {
        let numbers = [1.0, 0.25, 1_474_437.143, 0.012_345_678, 1e-7, f64::NAN, 0.0];
        assert_eq!(write(&numbers, 0), "[1,0.25,1474440,0.0123457,0.0000001,null,0]");
        assert_eq!(write(&526_533_155_u64, 0), "526533155", "counts are exact");
    }

    #[test]
    fn the_outer_levels_of_a_file_have_a_line_for_each_member() {
        let value = json!({ "a": [], "b": [{ "x": [1, 2] }, { "x": [] }], "c": "d" });
        let text =
            "{\n \"a\":[],\n \"b\":[\n  {\"x\":[1,2]},\n  {\"x\":[]}\n ],\n \"c\":\"d\"\n}\n";
        assert_eq!(file(&value), text);
        assert_eq!(write(&value, 0), text.replace(['\n', ' '], ""));
        assert_eq!(serde_json::from_str::<serde_json::Value>(text).unwrap(), value);
    }
}
