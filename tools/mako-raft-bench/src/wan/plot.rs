//! Line plots as SVG: what is drawn, and how its axes are divided. Drawing itself is plotters' work.

use std::io;
use std::ops::Range;

use plotters::coord::Shift;
use plotters::element::DashedPathElement;
use plotters::prelude::*;
use plotters::style::text_anchor::{HPos, Pos, VPos};

const SIZE: (u32, u32) = (960, 540);
const LEGEND_WIDTH: u32 = 200;
const COLOURS: [RGBColor; 2] = [RGBColor(27, 108, 168), RGBColor(200, 85, 61)];
const GREY: RGBColor = RGBColor(102, 102, 102);

/// With more points than this, they are not marked on their line.
const MARKED_MAX: usize = 40;
const MARKS_PER_AXIS: usize = 8;

/// One line of a plot.
pub struct Line {
    /// In the legend.
    pub name: &'static str,
    /// Ascending in x. A y of NaN leaves a gap in the line.
    pub points: Vec<(f64, f64)>,
}

/// A plot.
pub struct Plot<'a> {
    /// Above it.
    pub title: &'a str,
    /// What x is, with its unit.
    pub x: &'a str,
    /// What y is, with its unit.
    pub y: &'a str,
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
        let x = axis(points().map(|point| point.0));
        let y = axis(points().map(|point| point.1));
        let (bottom, top) = (y.start, y.end);
        let mut chart = ChartBuilder::on(area)
            .x_label_area_size(56)
            .y_label_area_size(80)
            .build_cartesian_2d(x, y)?;
        chart
            .configure_mesh()
            .max_light_lines(0)
            .x_labels(MARKS_PER_AXIS)
            .y_labels(MARKS_PER_AXIS)
            .x_label_formatter(&label)
            .y_label_formatter(&label)
            .bold_line_style(BLACK.mix(0.12))
            .label_style(("sans-serif", 17))
            .axis_desc_style(("sans-serif", 19))
            .x_desc(self.x)
            .y_desc(self.y)
            .draw()?;
        for ((at, name), row) in self.events.iter().zip(0..) {
            let ends = [(*at, bottom), (*at, top)].into_iter();
            chart.draw_series([DashedPathElement::new(ends, 6, 4, GREY)])?;
            let style =
                ("sans-serif", 17).into_text_style(area).pos(Pos::new(HPos::Right, VPos::Top));
            let label = Text::new(name.clone(), (-6, 4 + 20 * row), style);
            chart.draw_series([EmptyElement::at((*at, top)) + label])?;
        }
        for (line, colour) in self.drawn() {
            for part in line.points.split(|point| point.1.is_nan()).filter(|part| !part.is_empty())
            {
                chart.draw_series([PathElement::new(part, colour.stroke_width(2))])?;
                if part.len() == 1 || line.points.len() <= MARKED_MAX {
                    chart.draw_series(
                        part.iter().map(|&point| Circle::new(point, 4, colour.filled())),
                    )?;
                }
            }
        }
        Ok(())
    }

    fn draw_legend(&self, area: &Area<'_>) -> Drawn {
        let style =
            ("sans-serif", 18).into_text_style(area).pos(Pos::new(HPos::Left, VPos::Center));
        for ((line, colour), row) in self.drawn().zip(0..) {
            let middle = 14 + 26 * row;
            area.draw(&PathElement::new([(12, middle), (38, middle)], colour.stroke_width(3)))?;
            area.draw(&Text::new(line.name, (46, middle), style.clone()))?;
        }
        Ok(())
    }
}

/// A range that includes 0 and all values.
fn axis(values: impl Iterator<Item = f64>) -> Range<f64> {
    let ends = |(low, high): (f64, f64), value: f64| (low.min(value), high.max(value));
    let (low, high) = values.fold((f64::MAX, f64::MIN), ends);
    low.min(0.0)..high + 0.03 * (high - low).abs().max(1e-3)
}

fn label(value: &f64) -> String {
    match *value {
        v if v >= 1e6 => format!("{}M", v / 1e6),
        v if v >= 1e4 => format!("{}k", v / 1e3),
        v => format!("{}", (v * 1e3).round() / 1e3),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn svg(points: &[(f64, f64)]) -> String {
        let lines = vec![Line { name: "one", points: points.into() }];
        Plot { title: "a < b", x: "x", y: "y", events: Vec::new(), lines }.svg()
    }

    #[test]
    fn an_axis_has_round_marks_on_both_sides_of_zero() {
        let svg = svg(&[(-200.0, 1.0), (1_000.0, 2.0)]);
        for label in ["-200", "0", "1000", "a &lt; b"] {
            assert!(svg.lines().any(|line| line == label), "no {label} in {svg}");
        }
    }

    #[test]
    fn one_point_is_enough_for_a_plot() {
        assert!(svg(&[(1.0, 0.0)]).contains("<circle"));
    }

    #[test]
    fn a_missing_value_splits_its_line() {
        let parts = |middle| {
            svg(&[(0.0, 1.0), (1.0, middle), (2.0, 3.0)]).matches("stroke-width=\"2\"").count()
        };
        assert_eq!([2.0, f64::NAN].map(parts), [1, 2]);
    }
}
