//! Line charts of the last minutes. The plot is an SVG that stretches to the width of the page, and
//! the scales are HTML around it, so that their text is not stretched.

use std::fmt::Write as _;
use std::time::Duration;

const WIDTH: f64 = 600.0;
const HEIGHT: f64 = 120.0;
/// The lengths of the time axis, in seconds. It grows with the history.
const SPANS: [u64; 4] = [60, 120, 240, 600];

/// The age of a measurement, and its value. A point without a value interrupts the line.
pub(super) type Point = (Duration, Option<f64>);

/// Draws `lines`, each with its CSS class. `label` formats a value for the scale.
pub(super) fn chart(title: &str, lines: &[(&str, Vec<Point>)], label: fn(f64) -> String) -> String {
    let points = || lines.iter().flat_map(|(_, points)| points);
    let oldest = points().map(|(age, _)| age.as_secs_f64()).fold(0.0, f64::max);
    let span = SPANS.into_iter().find(|&span| span as f64 >= oldest);
    let span = span.unwrap_or(SPANS[SPANS.len() - 1]);
    let visible = |&(age, value): &Point| {
        Some((age.as_secs_f64(), value?)).filter(|&(age, _)| age <= span as f64)
    };
    let Some(highest) = points().filter_map(visible).map(|(_, value)| value).reduce(f64::max)
    else {
        return String::new();
    };
    let top = top_of_scale(highest);
    let mut plot = String::new();
    for (class, points) in lines {
        for run in points.split(|point| visible(point).is_none()).filter(|run| !run.is_empty()) {
            let _ = write!(plot, "<polyline class=\"{class}\" points=\"");
            // A single point is only drawn if it is repeated.
            let repeated = run.iter().filter(|_| run.len() == 1);
            for (age, value) in run.iter().chain(repeated).filter_map(visible) {
                let (x, y) = (WIDTH * (1.0 - age / span as f64), HEIGHT * (1.0 - value / top));
                let _ = write!(plot, "{x:.1},{y:.1} ");
            }
            plot.push_str("\"/>");
        }
    }
    let scale = |labels: [String; 3]| labels.map(|text| format!("<span>{text}</span>")).concat();
    let values = scale([label(top), label(top / 2.0), "0".to_owned()]);
    let times = scale([ago(span), ago(span / 2), "now".to_owned()]);
    let (center, middle) = (WIDTH / 2.0, HEIGHT / 2.0);
    format!(
        "<figure class=\"chart\"><div class=\"values\">{values}</div>\
         <svg viewBox=\"0 0 {WIDTH} {HEIGHT}\" role=\"img\" preserveAspectRatio=\"none\">\
         <title>{title}</title>\
         <path d=\"M0 0H{WIDTH}V{HEIGHT}H0ZM0 {middle}H{WIDTH}M{center} 0V{HEIGHT}\"/>{plot}</svg>\
         <div class=\"times\">{times}</div></figure>"
    )
}

/// A round number that is at least `highest`, and whose half is a whole number.
fn top_of_scale(highest: f64) -> f64 {
    let magnitude = 10_f64.powf(highest.max(1.0).log10().floor());
    let mut tops = [2.0, 4.0, 6.0].into_iter().map(|factor| factor * magnitude);
    tops.find(|&top| top >= highest).unwrap_or(10.0 * magnitude)
}

fn ago(seconds: u64) -> String {
    match seconds {
        0..60 => format!("{seconds} s ago"),
        _ => format!("{} min ago", seconds / 60),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn drawn(points: &[(u64, Option<f64>)]) -> String {
        let points = points.iter().map(|&(age, value)| (Duration::from_secs(age), value));
        chart("logs", &[("rate", points.collect())], |value| format!("{value}/s"))
    }

    #[test]
    fn points_are_placed_by_the_scales() {
        let html = drawn(&[(90, Some(0.0)), (60, Some(200.0)), (0, Some(300.0))]);
        for part in [
            "<span>400/s</span><span>200/s</span><span>0</span>",
            "<span>2 min ago</span><span>1 min ago</span><span>now</span>",
            "points=\"150.0,120.0 300.0,60.0 600.0,30.0 \"",
        ] {
            assert!(html.contains(part), "no {part} in {html}");
        }
        assert_eq!([0.0, 0.3, 7.0, 51_200.0].map(top_of_scale), [2.0, 2.0, 10.0, 60_000.0]);
    }

    #[test]
    fn no_line_is_drawn_where_nothing_was_measured() {
        let html = drawn(&[(6, Some(1.0)), (4, Some(1.0)), (2, None), (0, Some(2.0))]);
        assert!(html.contains("points=\"540.0,60.0 560.0,60.0 \""), "{html}");
        assert!(html.contains("points=\"600.0,0.0 600.0,0.0 \""), "{html}");
        assert_eq!(drawn(&[(700, Some(1.0)), (0, None)]), "");
    }
}
