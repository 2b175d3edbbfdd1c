// SPDX-License-Identifier: Apache-2.0
//! @NAME@: the metrics of a node as lines for people, at /metrics of its clients' port:
//!
//!     keyway_requests_total{kind="put"} 1200
use keyway::observer::{Observer, Sample, Value};
use keyway::{Host, Options, Plugin, Result};
use std::io::Write;

struct Lines;

impl Plugin for Lines {
    fn start(_host: Host, _options: &Options) -> Result<Lines> {
        Ok(Lines)
    }
}

impl Observer for Lines {
    fn render(&self, samples: &[Sample], out: &mut dyn Write) -> Result<()> {
        for sample in samples {
            let labels: Vec<String> = sample.labels().map(|(key, value)| format!("{key}={value:?}")).collect();
            write!(out, "{}", sample.name())?;
            if !labels.is_empty() {
                write!(out, "{{{}}}", labels.join(","))?;
            }
            match sample.value() {
                Value::Counter(value) | Value::Gauge(value) => writeln!(out, " {value}")?,
                Value::Histogram { counts, sum, .. } => {
                    let count: u64 = counts.iter().sum();
                    writeln!(out, " {count} mean {:.6}", sum / count.max(1) as f64)?;
                }
            }
        }
        Ok(())
    }
}

keyway::plugin! {
    Lines,
    id: "@NAME@",
    stability: "alpha",
    provides: [observer],
    needs: [],
    options: {}
}
