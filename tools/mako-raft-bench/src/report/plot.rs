//! Line plots as SVG: what is drawn, and how its axes are divided. Drawing itself is plotters' work.

use std::io;
use std::ops::Range;

use plotters::coord::ranged1d::{KeyPointHint, NoDefaultFormatting, ValueFormatter};
use plotters::coord::types::RangedCoordf64;
use plotters::coord::Shift;
use plotters::element::DashedPathElement;
use plotters::prelude::*;
use plotters::style::text_anchor::{HPos, Pos, VPos};

const SIZE: (u32, u32) = (960, 540);
const LEGEND_WIDTH: u32 = 200;
const COLOURS: [RGBColor; 5] = [
    RGBColor(27, 108, 168),
    RGBColor(200, 85, 61),
    RGBColor(58, 125, 68),
    RGBColor(125, 91, 166),
    RGBColor(138, 138, 138),
];
const GREY: RGBColor = RGBColor(102, 102, 102);

/// Below the title where there are bars.
const BARS: &str = "points: median of the repeats; bars: minimum to maximum";
/// With more points than this, they are not marked on their line.
const MARKED_MAX: usize = 40;
/// Above 2000 from end to end, a logarithmic axis has marks at the powers of ten only.
const FEW_MARKS_FROM_DECADES: f64 = 3.3;

/// One line of a plot.
pub struct Line {
    /// In the legend.
    pub name: String,
    /// (x, median, least, greatest), ascending in x. A median of NaN leaves a gap in the line.
    pub points: Vec<(f64, f64, f64, f64)>,
}

impl Line {
    /// Without a spread.
    pub fn of(name: &str, points: impl IntoIterator<Item = (f64, f64)>) -> Self {
        let point = |(x, y): (f64, f64)| (x, y, y, y);
        Self { name: name.to_owned(), points: points.into_iter().map(point).collect() }
    }
}

/// How an axis is divided.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Scale {
    /// Equal steps; from 0, or from a least value below it.
    Linear,
    /// Equal factors.
    Logarithmic,
}

/// A plot.
pub struct Plot<'a> {
    /// Above it.
    pub title: &'a str,
    /// What x is, with its unit.
    pub x: &'a str,
    /// What y is, with its unit.
    pub y: &'a str,
    /// Of x.
    pub x_scale: Scale,
    /// What is written at x; round numbers where this is empty.
    pub x_marks: Vec<(f64, String)>,
    /// Of y.
    pub y_scale: Scale,
    /// A vertical line at each x, with its label.
    pub events: Vec<(f64, String)>,
    /// What is drawn.
    pub lines: Vec<Line>,
}

type Drawn = Result<(), DrawingAreaErrorKind<io::Error>>;
type Area<'a> = DrawingArea<SVGBackend<'a>, Shift>;

impl Plot<'_> {
    /// The picture; it needs nothing beside itself.
    pub fn svg(&self) -> String {
        let mut svg = String::new();
        self.draw(&mut svg).expect("a text takes what is drawn");
        svg
    }

    fn draw(&self, svg: &mut String) -> Drawn {
        let root = SVGBackend::with_string(svg, SIZE).into_drawing_area();
        root.fill(&WHITE)?;
        let below = root.titled(self.title, ("sans-serif", 26))?;
        if self.lines.iter().flat_map(|line| &line.points).any(|p| p.2 < p.3) {
            let style = ("sans-serif", 16).into_text_style(&root).color(&GREY);
            root.draw(&Text::new(BARS, (80, 36), style))?;
        }
        let (plot, legend) = below.margin(26, 8, 8, 8).split_horizontally(SIZE.0 - LEGEND_WIDTH);
        self.draw_lines(&plot)?;
        self.draw_legend(&legend)?;
        root.present()
    }

    fn drawn(&self) -> impl Iterator<Item = (&Line, RGBColor)> {
        let lines = self.lines.iter().filter(|line| !line.points.is_empty());
        lines.zip(COLOURS.into_iter().cycle())
    }

    fn draw_lines(&self, area: &Area<'_>) -> Drawn {
        let points = || self.lines.iter().flat_map(|line| &line.points);
        let x = Axis::new(self.x_scale, points().map(|p| p.0), &self.x_marks);
        let y = Axis::new(self.y_scale, points().flat_map(|p| [p.2, p.3]), &[]);
        let (x_at, y_at) = (|value| self.x_scale.place(value), |value| self.y_scale.place(value));
        let (bottom, top) = (y.range.start, y.range.end);
        let mut chart = ChartBuilder::on(area)
            .x_label_area_size(56)
            .y_label_area_size(80)
            .build_cartesian_2d(x, y)?;
        chart
            .configure_mesh()
            .bold_line_style(BLACK.mix(0.12))
            .label_style(("sans-serif", 17))
            .axis_desc_style(("sans-serif", 19))
            .x_desc(self.x)
            .y_desc(self.y_label())
            .draw()?;
        let upright = |at: f64, from: f64, to: f64| [(at, from), (at, to)];
        for ((at, name), row) in self.events.iter().zip(0..) {
            let ends = upright(x_at(*at), bottom, top).into_iter();
            chart.draw_series([DashedPathElement::new(ends, 6, 4, GREY)])?;
            let style =
                ("sans-serif", 17).into_text_style(area).pos(Pos::new(HPos::Right, VPos::Top));
            let label = Text::new(name.clone(), (-6, 4 + 20 * row), style);
            chart.draw_series([EmptyElement::at((x_at(*at), top)) + label])?;
        }
        for (line, colour) in self.drawn() {
            let at = |p: &(f64, f64, f64, f64)| (x_at(p.0), y_at(p.1));
            for part in line.points.split(|p| p.1.is_nan()).filter(|part| !part.is_empty()) {
                let corners: Vec<_> = part.iter().map(at).collect();
                chart.draw_series([PathElement::new(corners, colour.stroke_width(2))])?;
                if part.len() == 1 || line.points.len() <= MARKED_MAX {
                    chart
                        .draw_series(part.iter().map(|p| Circle::new(at(p), 4, colour.filled())))?;
                }
            }
            if line.points.len() > MARKED_MAX {
                continue;
            }
            let spread = line.points.iter().filter(|p| p.2 < p.3);
            let bar = |p: &(f64, f64, f64, f64)| upright(x_at(p.0), y_at(p.2), y_at(p.3));
            chart.draw_series(spread.map(|p| PathElement::new(bar(p), colour)))?;
        }
        Ok(())
    }

    fn draw_legend(&self, area: &Area<'_>) -> Drawn {
        let style =
            ("sans-serif", 18).into_text_style(area).pos(Pos::new(HPos::Left, VPos::Center));
        for ((line, colour), row) in self.drawn().zip(0..) {
            let middle = 14 + 26 * row;
            area.draw(&PathElement::new([(12, middle), (38, middle)], colour.stroke_width(3)))?;
            area.draw(&Text::new(line.name.as_str(), (46, middle), style.clone()))?;
        }
        Ok(())
    }

    fn y_label(&self) -> String {
        match self.y_scale {
            Scale::Linear => self.y.to_owned(),
            Scale::Logarithmic => format!("{} (log scale)", self.y),
        }
    }
}

impl Scale {
    /// Where on the axis a value stands: its logarithm, or itself.
    fn place(self, value: f64) -> f64 {
        match self {
            Scale::Linear => value,
            Scale::Logarithmic => value.max(1e-9).log10(),
        }
    }
}

/// An axis by places, so that plotters sees linear axes only.
struct Axis {
    range: Range<f64>,
    /// Place and label.
    marks: Vec<(f64, String)>,
}

impl Axis {
    /// With room for all `values`; with `marks`, or with round numbers where there are none.
    fn new(scale: Scale, values: impl Iterator<Item = f64>, marks: &[(f64, String)]) -> Self {
        let ends = |(low, high): (f64, f64), place: f64| (low.min(place), high.max(place));
        let (low, high) = values.map(|value| scale.place(value)).fold((f64::MAX, f64::MIN), ends);
        let margin = 0.03 * (high - low).abs().max(1e-3);
        let range = match scale {
            Scale::Linear => low.min(0.0)..high + margin,
            Scale::Logarithmic => low - margin..high + margin,
        };
        let named = marks.iter().map(|(value, label)| (scale.place(*value), label.clone()));
        let mut marks: Vec<_> = named.filter(|(place, _)| range.contains(place)).collect();
        if marks.is_empty() {
            let round = round_numbers(scale, &range);
            marks = round.into_iter().map(|value| (scale.place(value), short(value))).collect();
        }
        Self { range, marks }
    }
}

impl Ranged for Axis {
    type FormatOption = NoDefaultFormatting;
    type ValueType = f64;

    fn map(&self, place: &f64, pixels: (i32, i32)) -> i32 {
        RangedCoordf64::from(self.range.clone()).map(place, pixels)
    }

    fn key_points<Hint: KeyPointHint>(&self, hint: Hint) -> Vec<f64> {
        let places = self.marks.iter().map(|(place, _)| *place);
        if hint.weight().allow_light_points() {
            Vec::new()
        } else {
            places.collect()
        }
    }

    fn range(&self) -> Range<f64> {
        self.range.clone()
    }
}

impl ValueFormatter<f64> for Axis {
    fn format_ext(&self, place: &f64) -> String {
        let mark = self.marks.iter().find(|(mark, _)| mark == place);
        mark.map_or_else(String::new, |(_, label)| label.clone())
    }
}

/// Values whose places lie in `range`.
fn round_numbers(scale: Scale, range: &Range<f64>) -> Vec<f64> {
    match scale {
        Scale::Linear => RangedCoordf64::from(range.clone()).key_points(8),
        Scale::Logarithmic => {
            let is_long = range.end - range.start > FEW_MARKS_FROM_DECADES;
            let steps: &[f64] = if is_long { &[1.0] } else { &[1.0, 2.0, 5.0] };
            let decades = range.start.floor() as i32..=range.end.ceil() as i32;
            let values = decades.flat_map(|d| steps.iter().map(move |step| step * 10f64.powi(d)));
            values.filter(|value| range.contains(&scale.place(*value))).collect()
        }
    }
}

fn short(value: f64) -> String {
    match value {
        v if v >= 1e6 => format!("{}M", v / 1e6),
        v if v >= 1e4 => format!("{}k", v / 1e3),
        v => format!("{}", (v * 1e3).round() / 1e3),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plot(lines: Vec<Line>) -> Plot<'static> {
        Plot {
            title: "a < b",
            x: "x",
            y: "latency, µs",
            x_scale: Scale::Linear,
            x_marks: Vec::new(),
            y_scale: Scale::Linear,
            events: Vec::new(),
            lines,
        }
    }

    #[test]
    fn every_value_lies_on_the_axis_and_there_are_marks() {
        for scale in [Scale::Linear, Scale::Logarithmic] {
            let values = [0.003, 17.0, 2_000_000.0];
            let axis = Axis::new(scale, values.into_iter(), &[]);
            assert!(values.iter().all(|value| axis.range.contains(&scale.place(*value))));
            assert!(
                axis.marks.len() >= 3 && axis.marks.iter().all(|(at, _)| axis.range.contains(at))
            );
        }
    }

    #[test]
    fn a_linear_axis_has_round_marks_on_both_sides_of_zero() {
        let axis = Axis::new(Scale::Linear, [-200.0, 1_000.0].into_iter(), &[]);
        let labels: Vec<&str> = axis.marks.iter().map(|(_, label)| label.as_str()).collect();
        assert!(
            labels.contains(&"-200") && labels.contains(&"0") && labels.contains(&"1000"),
            "{labels:?}"
        );
    }

    #[test]
    fn one_point_is_enough_for_a_plot() {
        let mut plot = plot(vec![Line::of("one", [(1.0, 0.0)])]);
        assert!(plot.svg().ends_with("</svg>\n"));
        (plot.x_scale, plot.y_scale) = (Scale::Logarithmic, Scale::Logarithmic);
        assert!(plot.svg().contains("<circle"));
    }

    #[test]
    fn a_missing_value_splits_its_line() {
        let parts = |middle| {
            let line = Line::of("one", [(0.0, 1.0), (1.0, middle), (2.0, 3.0)]);
            plot(vec![line]).svg().matches("stroke-width=\"2\"").count()
        };
        assert_eq!([2.0, f64::NAN].map(parts), [1, 2]);
    }

    #[test]
    fn a_line_without_points_has_no_place_in_the_legend() {
        let mut plot = plot(vec![Line::of("empty", []), Line::of("full", [(1.0, 2.0)])]);
        plot.x_marks = vec![(1.0, "<one>".into())];
        let svg = plot.svg();
        assert!(
            !svg.contains("empty") && svg.contains("full") && svg.contains("&lt;one&gt;"),
            "{svg}"
        );
    }

    #[test]
    fn a_picture_says_what_it_is_what_its_bars_are_and_which_axis_is_logarithmic() {
        let spread = Line { name: "one".into(), points: vec![(0.0, 2.0, 1.0, 3.0)] };
        let svg = Plot { y_scale: Scale::Logarithmic, ..plot(vec![spread]) }.svg();
        for part in ["a &lt; b", BARS, "latency, µs (log scale)"] {
            assert!(svg.contains(part), "no \"{part}\" in {svg}");
        }
        let svg = plot(vec![Line::of("one", [(0.0, 2.0)])]).svg();
        assert!(!svg.contains(BARS) && !svg.contains("log scale"), "{svg}");
    }
}
