//! Draws measurements over time as an SVG file.

use std::path::Path;

use anyhow::Result;
use plotters::prelude::*;

use crate::servers::System;

/// One chart.
pub(crate) struct Panel {
    pub(crate) title: &'static str,
    pub(crate) unit: &'static str,
    /// The points of each system: a minute, and the value then.
    pub(crate) curves: Vec<(System, Vec<(f64, f64)>)>,
}

const FONT: (&str, u32) = ("sans-serif", 16);
const PANEL_PIXELS: (u32, u32) = (330, 290);

/// Draws the panels side by side. The first one has the legend.
pub(crate) fn draw(path: &Path, panels: &[Panel]) -> Result<()> {
    let size = (PANEL_PIXELS.0 * panels.len() as u32, PANEL_PIXELS.1);
    let picture = SVGBackend::new(path, size).into_drawing_area();
    picture.fill(&WHITE)?;
    let areas = picture.split_evenly((1, panels.len()));
    for (number, (area, Panel { title, unit, curves })) in areas.iter().zip(panels).enumerate() {
        let points = curves.iter().flat_map(|(_, points)| points);
        let (end, top) = points.fold((0.0, 0.0), |most, it| (it.0.max(most.0), it.1.max(most.1)));
        let mut chart = ChartBuilder::on(area)
            .caption(*title, (FONT.0, 20))
            .margin(12)
            .x_label_area_size(42)
            .y_label_area_size(62)
            .build_cartesian_2d(0.0..end, 0.0..top * 1.1)?;
        chart
            .configure_mesh()
            .light_line_style(TRANSPARENT)
            .bold_line_style(BLACK.mix(0.1))
            .label_style(FONT)
            .x_labels(6)
            .y_labels(6)
            .x_label_formatter(&|it| format!("{it}"))
            .y_label_formatter(&|it| format!("{it:.0}"))
            .x_desc("minutes")
            .y_desc(*unit)
            .draw()?;
        for (system, points) in curves {
            let style = colour(*system).stroke_width(2);
            let sample = move |(x, y)| PathElement::new([(x, y), (x + 18, y)], style);
            let line = LineSeries::new(points.iter().copied(), style);
            chart.draw_series(line)?.label(system.name()).legend(sample);
        }
        if number == 0 {
            let position = SeriesLabelPosition::LowerLeft;
            chart.configure_series_labels().position(position).label_font(FONT).draw()?;
        }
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
