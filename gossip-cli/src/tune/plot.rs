//! Plots the results of `gossip tune` as SVG: the time for a message to reach 99 % of the members, against traffic.

use super::trial::{Outcome, PROBE_S};
use crate::args::TuneArgs;

/// Corners of the area between the axes, in a picture of 720 × 440.
const LEFT: f64 = 70.0;
const RIGHT: f64 = 700.0;
const TOP: f64 = 50.0;
const BOTTOM: f64 = 390.0;

const STYLE: &str = "\
text{font:13px system-ui,sans-serif;fill:#1b2330}.back{fill:#fff}.grid{stroke:#d9dee6}.limit{stroke:#c2283a;stroke-dasharray:5 4}
.name{paint-order:stroke;stroke:#fff;stroke-width:4px}
.p0{fill:#1f5fbf}.p1{fill:#1c7c4a}.p2{fill:#b3541e}.best{fill:none;stroke:#c2283a;stroke-width:2}
@media(prefers-color-scheme:dark){text{fill:#e4e9f0}.back{fill:#1a2028}.name{stroke:#1a2028}.grid{stroke:#333d4a}.limit,.best{stroke:#ff7583}
.p0{fill:#74a9ff}.p1{fill:#55c98a}.p2{fill:#f09a66}}";

/// One marker shape per probe interval, so that the plot is readable without colour.
const SHAPES: [&str; PROBE_S.len()] = ["M-5,0a5,5 0 1,0 10,0a5,5 0 1,0 -10,0z", "M-5,-5h10v10h-10z", "M0,-6l6,11h-12z"];

/// An axis from 0 to a multiple of its step.
struct Axis {
    step: f64,
    end: f64,
}

impl Axis {
    /// Finds about five steps of 1, 2 or 5 times a power of ten.
    fn up_to(most: f64) -> Self {
        let rough = most.max(5.0) / 5.0;
        let power = 10_f64.powf(rough.log10().floor());
        let step = [1.0, 2.0, 5.0, 10.0].map(|digit| digit * power).into_iter().find(|step| *step >= rough);
        let step = step.unwrap_or(rough);
        Self { step, end: (most / step).ceil().max(1.0) * step }
    }

    fn ticks(&self) -> impl Iterator<Item = f64> {
        let step = self.step;
        (0..=(self.end / step).round() as u32).map(move |tick| f64::from(tick) * step)
    }
}

/// Returns the picture. Outcomes whose messages did not all arrive are left out.
pub(super) fn draw(outcomes: &[Outcome], proposed: Option<&Outcome>, args: &TuneArgs) -> String {
    let points: Vec<(&Outcome, f64)> = outcomes.iter().filter_map(|outcome| Some((outcome, outcome.t99_ms?))).collect();
    let (budget, target) = (args.budget as f64, args.target.as_secs_f64() * 1e3);
    let across = Axis::up_to(points.iter().map(|(outcome, _)| outcome.bytes).fold(0.0, f64::max));
    let up = Axis::up_to(points.iter().map(|(_, t99)| *t99).fold(0.0, f64::max));
    let x = |bytes: f64| LEFT + (RIGHT - LEFT) * bytes / across.end;
    let y = |ms: f64| BOTTOM - (BOTTOM - TOP) * ms / up.end;
    let mut svg = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 720 440\" role=\"img\">\n<title>Time to 99 % of {} \
         members against traffic</title>\n<style>{STYLE}</style>\n<rect class=\"back\" width=\"720\" height=\"440\"/>\n",
        args.nodes
    );
    let line = |class: &str, [x1, y1, x2, y2]: [f64; 4]| {
        format!("<line class=\"{class}\" x1=\"{x1:.1}\" y1=\"{y1:.1}\" x2=\"{x2:.1}\" y2=\"{y2:.1}\"/>\n")
    };
    let text = |x: f64, y: f64, anchor: &str, text: &str| {
        format!("<text x=\"{x:.1}\" y=\"{y:.1}\" text-anchor=\"{anchor}\">{text}</text>\n")
    };
    for tick in across.ticks() {
        svg += &line("grid", [x(tick), TOP, x(tick), BOTTOM]);
        svg += &text(x(tick), BOTTOM + 18.0, "middle", &tick.to_string());
    }
    for tick in up.ticks() {
        svg += &line("grid", [LEFT, y(tick), RIGHT, y(tick)]);
        svg += &text(LEFT - 8.0, y(tick) + 4.0, "end", &tick.to_string());
    }
    svg += &text(RIGHT, BOTTOM + 38.0, "end", "bytes per second sent by each member");
    svg += &text(12.0, 20.0, "start", "time to reach 99 % of the members, in ms");
    if budget <= across.end {
        svg += &line("limit", [x(budget), TOP, x(budget), BOTTOM]);
    }
    if target <= up.end {
        svg += &line("limit", [LEFT, y(target), RIGHT, y(target)]);
    }
    for (at, probe_s) in PROBE_S.iter().enumerate() {
        let left = 285.0 + 140.0 * at as f64;
        svg += &format!("<path class=\"p{at}\" transform=\"translate({left},16)\" d=\"{}\"/>\n", SHAPES[at]);
        svg += &text(left + 10.0, 20.0, "start", &format!("probes every {probe_s} s"));
    }
    for (outcome, t99) in points {
        let at = PROBE_S.iter().position(|probe_s| *probe_s == outcome.trial.probe_s).unwrap_or_default();
        let (x, y, trial) = (x(outcome.bytes), y(t99), outcome.trial);
        svg += &format!(
            "<path class=\"p{at}\" transform=\"translate({x:.1},{y:.1})\" d=\"{}\"><title>{} near and {} random \
             neighbours: {t99:.0} ms, {:.0} bytes/s</title></path>\n",
            SHAPES[at], trial.near, trial.random, outcome.bytes
        );
    }
    // Draw the label last so that no point covers it.
    if let Some((x, y)) = proposed.and_then(|best| Some((x(best.bytes), y(best.t99_ms?)))) {
        svg += &format!(
            "<circle class=\"best\" cx=\"{x:.1}\" cy=\"{y:.1}\" r=\"11\"/>\n\
             <text class=\"name\" x=\"{x:.1}\" y=\"{:.1}\" text-anchor=\"middle\">proposed</text>\n",
            y - 17.0
        );
    }
    svg + "</svg>\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_axis_ends_at_a_round_number() {
        for (most, end) in [(0.0, 1.0), (7.0, 8.0), (430.0, 500.0), (1234.0, 1500.0)] {
            let axis = Axis::up_to(most);
            assert_eq!((axis.end, axis.ticks().last()), (end, Some(end)), "{most}");
        }
    }
}
