//! SVG charts with range bars. Line charts are logarithmic, so that small and large rates are both readable.

use std::fmt::Write;

use crate::paired::{Ratio, Summary};

/// The style of a chart in a file of its own.
const STYLE: &str = "svg{background:#fff;--c0:#0072b2;--c1:#d55e00;--c2:#009e73;--c3:#cc79a7;--c4:#e69f00;\
    --c5:#56b4e9}text{fill:#334;font:12px sans-serif}.grid{stroke:#d8dce2}.curve{fill:none;stroke-width:2.2}";

const WIDTH: f64 = 720.0;
const HEIGHT: f64 = 380.0;
/// The margins around the plot area. Like all sizes here, they are in pixels.
const LEFT: f64 = 56.0;
/// The right margin is wide, because it holds the label at the end of each curve.
const RIGHT: f64 = 170.0;
const TOP: f64 = 30.0;
const BOTTOM: f64 = 46.0;
const LABEL_HEIGHT: f64 = 15.0;
/// The style sheet defines the colors `--c0` to `--c5`.
const COLORS: usize = 6;

/// How a curve is drawn.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Line {
    Solid,
    Dashed,
    Dotted,
}

/// A value with its minimum and maximum.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Point {
    pub(crate) x: u64,
    pub(crate) y: f64,
    pub(crate) min: f64,
    pub(crate) max: f64,
}

/// A data series. `color` indexes the six colors of the style sheet.
#[derive(Debug, Clone)]
pub(crate) struct Curve {
    pub(crate) name: String,
    pub(crate) color: usize,
    pub(crate) line: Line,
    pub(crate) points: Vec<Point>,
}

/// A chart whose distinct x values are evenly spaced.
#[derive(Debug, Clone)]
pub(crate) struct Chart {
    pub(crate) x_label: String,
    pub(crate) y_label: String,
    pub(crate) curves: Vec<Curve>,
}

impl Chart {
    /// Renders the chart as an inline `<svg>` element, which takes its style from the page around it.
    pub(crate) fn svg(&self) -> String {
        let mut x_values: Vec<u64> =
            self.curves.iter().flat_map(|curve| &curve.points).map(|point| point.x).collect();
        x_values.sort_unstable();
        x_values.dedup();

        let points = || self.curves.iter().flat_map(|curve| &curve.points);
        let ticks = ticks(
            points().map(|point| point.min).fold(f64::INFINITY, f64::min),
            points().map(|point| point.max).fold(0.0, f64::max),
        );
        let bottom = ticks[0];
        let top = ticks[ticks.len() - 1];

        // These turn values into pixels, which count from the top left corner.
        let x = |x_value: u64| {
            let index = x_values.iter().position(|known| *known == x_value).unwrap_or(0) as f64;
            LEFT + (index + 0.5) * (WIDTH - LEFT - RIGHT) / x_values.len().max(1) as f64
        };
        let y = |value: f64| {
            TOP + (HEIGHT - TOP - BOTTOM) * (1.0 - (value.max(bottom) / bottom).ln() / (top / bottom).ln())
        };

        let mut out = format!(
            "<svg viewBox=\"0 0 {WIDTH} {HEIGHT}\" role=\"img\" aria-label=\"{} by {}\">",
            escape(&self.y_label),
            escape(&self.x_label)
        );
        self.draw_axes(&mut out, &x_values, &ticks, x, y);
        for curve in &self.curves {
            draw_curve(&mut out, curve, x, y);
        }
        draw_labels(&mut out, &self.curves, x, y);
        out.push_str("</svg>");
        out
    }

    /// Draws a grid line for each of `ticks`, a number for each of `x_values`, and the titles of both axes.
    fn draw_axes(
        &self,
        out: &mut String,
        x_values: &[u64],
        ticks: &[f64],
        x: impl Fn(u64) -> f64,
        y: impl Fn(f64) -> f64,
    ) {
        let right = WIDTH - RIGHT;
        for value in ticks {
            let line_y = y(*value);
            let _ = write!(
                out,
                "<line class=\"grid\" x1=\"{LEFT}\" x2=\"{right}\" y1=\"{line_y:.1}\" y2=\"{line_y:.1}\"/>\
                 <text x=\"{}\" y=\"{:.1}\" text-anchor=\"end\">{value}</text>",
                LEFT - 8.0,
                line_y + 4.0
            );
        }

        for x_value in x_values {
            let _ = write!(
                out,
                "<text x=\"{:.1}\" y=\"{}\" text-anchor=\"middle\">{x_value}</text>",
                x(*x_value),
                HEIGHT - BOTTOM + 18.0
            );
        }

        let _ = write!(
            out,
            "<text x=\"{}\" y=\"{}\" text-anchor=\"middle\">{}</text><text x=\"4\" y=\"{}\">{}</text>",
            f64::midpoint(LEFT, WIDTH - RIGHT),
            HEIGHT - 8.0,
            escape(&self.x_label),
            TOP - 16.0,
            escape(&self.y_label)
        );
    }
}

/// Draws one horizontal bar per ratio, with its range and a line at 1.
///
/// Each ratio summarizes several pairs of runs of two systems. A bar is grey if some pairs are above 1 and
/// others below, because then neither system is clearly better.
pub(crate) fn ratio_bars(label: &str, bars: &[(String, Ratio)]) -> String {
    // The width of the column of names, the space for the text after the longest bar, and the height of a
    // row, in pixels.
    const NAMES_WIDTH: f64 = 350.0;
    const TEXT_WIDTH: f64 = 50.0;
    const ROW_HEIGHT: f64 = 22.0;

    // The axis is logarithmic, so that one large ratio does not flatten the others.
    let lowest = bars.iter().map(|(_, ratio)| ratio.0.min).fold(0.5, f64::min).max(f64::EPSILON);
    let highest = bars.iter().map(|(_, ratio)| ratio.0.max).fold(2.0, f64::max);
    let x = |value: f64| {
        NAMES_WIDTH + (WIDTH - NAMES_WIDTH - TEXT_WIDTH) * (value.max(lowest) / lowest).log(highest / lowest)
    };
    let equal = x(1.0);

    let label = escape(label);
    let height = TOP + ROW_HEIGHT * bars.len() as f64;
    let mut out = format!(
        "<svg viewBox=\"0 0 {WIDTH} {height}\" role=\"img\" aria-label=\"{label}\">\
         <text x=\"{NAMES_WIDTH}\" y=\"14\">{label}, logarithmic</text>"
    );
    for (row, (name, ratio)) in bars.iter().enumerate() {
        let Summary { median, min, max } = ratio.0;
        let (color, text) = match ratio.no_winner() {
            None => ("#56b4e9", format!("{median:.1}")),
            Some(verdict) => ("#c4c9d0", verdict.to_owned()),
        };
        let [end, from, to] = [median, min, max].map(x);
        let y = TOP + ROW_HEIGHT * row as f64 + 6.0;
        let _ = write!(
            out,
            "<text x=\"{NAMES_WIDTH}\" y=\"{y}\" dx=\"-8\" dy=\"4\" text-anchor=\"end\">{}</text>\
             <path d=\"M{equal:.1} {y}H{end:.1}\" stroke=\"{color}\" stroke-width=\"14\"/>\
             <path d=\"M{from:.1} {y}H{to:.1}\" stroke=\"#334\"/>\
             <text x=\"{to:.1}\" y=\"{y}\" dx=\"6\" dy=\"4\">{text}</text>",
            escape(name)
        );
    }

    // The line at 1 comes last, so that it lies on top of the bars.
    out + &format!("<path d=\"M{equal:.1} 22V{height}\" stroke=\"#334\" stroke-dasharray=\"3\"/></svg>")
}

/// Turns an inline chart into the content of an SVG file.
pub(crate) fn standalone(svg: &str) -> String {
    let head = format!(" width=\"{WIDTH}\" xmlns=\"http://www.w3.org/2000/svg\"><style>{STYLE}</style>");
    svg.replacen('>', &head, 1) + "\n"
}

/// Returns the SVG attributes for a curve's color and dashes.
fn style(curve: &Curve) -> String {
    let dashes = match curve.line {
        Line::Solid => "",
        Line::Dotted => " stroke-dasharray=\"2 3\"",
        Line::Dashed => " stroke-dasharray=\"7 4\"",
    };
    format!("style=\"stroke:var(--c{})\"{dashes}", curve.color % COLORS)
}

/// Draws a curve with a dot and a range bar at each point. `x` and `y` turn values into pixels.
fn draw_curve(out: &mut String, curve: &Curve, x: impl Fn(u64) -> f64, y: impl Fn(f64) -> f64) {
    let mut points = curve.points.clone();
    points.sort_by_key(|point| point.x);
    let path: Vec<String> =
        points.iter().map(|point| format!("{:.1} {:.1}", x(point.x), y(point.y))).collect();
    let _ = write!(out, "<path class=\"curve\" {} d=\"M{}\"/>", style(curve), path.join("L"));
    for point in &points {
        let point_x = x(point.x);
        let color = curve.color % COLORS;
        if point.max > point.min {
            let _ = write!(
                out,
                "<line x1=\"{point_x:.1}\" x2=\"{point_x:.1}\" y1=\"{:.1}\" y2=\"{:.1}\" \
                 style=\"stroke:var(--c{color})\"/>",
                y(point.min),
                y(point.max)
            );
        }
        let _ = write!(
            out,
            "<circle cx=\"{point_x:.1}\" cy=\"{:.1}\" r=\"3.2\" style=\"fill:var(--c{color})\"><title>{}: \
             {:.0}</title></circle>",
            y(point.y),
            escape(&curve.name),
            point.y
        );
    }
}

/// Names each curve at its right end. Labels that would overlap move apart, and a thin line leads to each.
fn draw_labels(out: &mut String, curves: &[Curve], x: impl Fn(u64) -> f64, y: impl Fn(f64) -> f64) {
    let mut ends: Vec<(&Curve, &Point)> =
        curves.iter().filter_map(|curve| Some((curve, curve.points.iter().max_by_key(|it| it.x)?))).collect();
    ends.sort_by(|a, b| b.1.y.total_cmp(&a.1.y));

    // Place the labels from the top. Each stays below the previous one, and leaves space for the rest.
    let left = WIDTH - RIGHT;
    let mut highest = TOP;
    for (index, (curve, end)) in ends.iter().enumerate() {
        let lowest = HEIGHT - LABEL_HEIGHT * (ends.len() - index) as f64;
        let label_y = y(end.y).min(lowest).max(highest);
        let color = curve.color % COLORS;
        highest = label_y + LABEL_HEIGHT;
        let _ = write!(
            out,
            "<path d=\"M{:.1} {:.1}L{left} {label_y:.1}\" style=\"stroke:var(--c{color});stroke-width:.5\"/>\
             <text x=\"{}\" y=\"{:.1}\" style=\"fill:var(--c{color})\">{}</text>",
            x(end.x),
            y(end.y),
            left + 4.0,
            label_y + 4.0,
            escape(&curve.name)
        );
    }
}

/// Returns round numbers (1, 2, 5, 10, ...) that enclose the range and span a decade if possible.
fn ticks(min: f64, max: f64) -> Vec<f64> {
    let max = max.max(1.0);
    let min = min.clamp(1.0, max);
    let round = |power: i32| [1.0, 2.0, 5.0].map(|digit| digit * 10_f64.powi(power));
    let all: Vec<f64> = (0..=12).flat_map(round).collect();

    // Find the ticks just outside the range. They must be two different ones, even if `min` equals `max`.
    let from = all.partition_point(|tick| *tick <= min).saturating_sub(1);
    let to = all.partition_point(|tick| *tick < max).max(from + 1).min(all.len() - 1);
    // Three steps make a decade. Extend a shorter axis downwards, so that small differences look small.
    all[from.min(to.saturating_sub(3))..=to].to_vec()
}

/// Escapes text for HTML.
pub(crate) fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_at_round_numbers_around_all_values() {
        assert_eq!(ticks(21.0, 480.0), [20.0, 50.0, 100.0, 200.0, 500.0]);
        assert_eq!(ticks(20.0, 500.0), [20.0, 50.0, 100.0, 200.0, 500.0]);
        assert_eq!(ticks(0.0, 0.0), [1.0, 2.0]);
        assert_eq!(ticks(f64::INFINITY, 0.0), [1.0, 2.0], "no values");
        assert_eq!(ticks(300.0, 480.0), [50.0, 100.0, 200.0, 500.0], "small differences stay small");
    }

    #[test]
    fn every_curve_is_named_and_drawn() {
        let point = |x: u64, y: f64| Point { x, y, min: y - 1.0, max: y + 1.0 };
        let curve = Curve {
            name: "a<b".to_owned(),
            color: 1,
            line: Line::Dashed,
            points: vec![point(8, 40.0), point(1, 10.0)],
        };
        let chart = Chart { x_label: "threads".to_owned(), y_label: "MB/s".to_owned(), curves: vec![curve] };
        let svg = chart.svg();
        assert!(svg.contains("a&lt;b") && svg.contains("stroke-dasharray=\"7 4\""));
        assert_eq!(svg.matches("<circle").count(), 2);
    }
}
