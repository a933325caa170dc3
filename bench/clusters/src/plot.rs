//! Draws latency against throughput as an SVG file.

use std::path::Path;

use anyhow::Result;
use plotters::prelude::*;

use crate::servers::System;

/// The results of one system, in the order of the rates that were asked for.
pub(crate) struct Curve {
    pub(crate) system: System,
    pub(crate) points: Vec<Point>,
}

/// The rate that a system has reached, and its latencies in milliseconds.
#[derive(Clone, Copy)]
pub(crate) struct Point {
    pub(crate) per_second: f64,
    pub(crate) p50: f64,
    pub(crate) p99: f64,
}

const FONT: (&str, u32) = ("sans-serif", 17);

/// Draws the medians and the 99th percentiles side by side, with the same axes.
pub(crate) fn draw(path: &Path, title: &str, curves: &[Curve]) -> Result<()> {
    let picture = SVGBackend::new(path, (880, 340)).into_drawing_area();
    picture.fill(&WHITE)?;
    let points = || curves.iter().flat_map(|curve| &curve.points);
    let fastest = points().map(|it| it.per_second / 1e3).fold(1.0, f64::max);
    let slowest = points().map(|it| it.p99).fold(10.0, f64::max);
    let panels: [(&str, fn(&Point) -> f64); 2] =
        [("median", |it| it.p50), ("99th percentile", |it| it.p99)];
    for (area, (name, pick)) in picture.split_evenly((1, 2)).iter().zip(panels) {
        let mut chart = ChartBuilder::on(area)
            .caption(format!("{title}, {name}"), (FONT.0, 20))
            .margin(12)
            .x_label_area_size(44)
            .y_label_area_size(58)
            .build_cartesian_2d(0.0..fastest * 1.05, (0.5..slowest * 1.3).log_scale())?;
        chart
            .configure_mesh()
            .light_line_style(TRANSPARENT)
            .bold_line_style(BLACK.mix(0.1))
            .label_style(FONT)
            .x_labels(6)
            .x_label_formatter(&|it| format!("{it:.0}"))
            .y_label_formatter(&|it| format!("{it:.0}"))
            .x_desc("thousands per second")
            .y_desc("milliseconds")
            .draw()?;
        for Curve { system, points } in curves {
            let style = colour(*system).filled().stroke_width(2);
            let line =
                LineSeries::new(points.iter().map(|it| (it.per_second / 1e3, pick(it))), style);
            let sample = move |(x, y)| PathElement::new([(x, y), (x + 18, y)], style);
            chart.draw_series(line.point_size(3))?.label(system.name()).legend(sample);
        }
        chart
            .configure_series_labels()
            .position(SeriesLabelPosition::UpperLeft)
            .label_font(FONT)
            .draw()?;
    }
    Ok(picture.present()?)
}

/// Colours of Okabe and Ito, which people with colour blindness can tell apart.
fn colour(system: System) -> RGBColor {
    match system {
        System::Kv => RGBColor(0, 114, 178),
        System::Etcd => RGBColor(230, 159, 0),
        System::Redis => RGBColor(204, 121, 167),
        System::Baseline | System::NineNodes => RGBColor(86, 180, 233),
    }
}
