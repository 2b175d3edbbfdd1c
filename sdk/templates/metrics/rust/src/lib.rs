// SPDX-License-Identifier: Apache-2.0
//! @NAME@: renders a node's metrics as readable lines, served at /metrics on the client port:
//!
//!     keyway_requests_total{kind="put"} 1200
//!
//! The page is not in Prometheus's format, and label values are not escaped. A member serves only its first [[metrics]]
//! plugin, so put this one first only if nothing scrapes /metrics.
use keyway::live::Live;
use keyway::observer::{Observer, Sample, Value};
use keyway::{Faults, Host, Options, Plugin, Result};
use std::io::Write;
use std::sync::RwLock;

struct Lines {
    prefix: RwLock<String>,
}

impl Plugin for Lines {
    fn start(_host: Host, options: &Options) -> Result<Lines> {
        Ok(Lines { prefix: RwLock::new(options.text("prefix").into()) })
    }

    fn check(options: &Options, faults: &mut Faults<'_>) {
        if options.text("prefix").contains(' ') {
            faults.add("prefix", "metric names contain no spaces");
        }
    }
}

impl Live for Lines {
    fn apply(&self, options: &Options) -> Result<()> {
        *self.prefix.write().unwrap() = options.text("prefix").into();
        Ok(())
    }
}

impl Observer for Lines {
    fn render(&self, samples: &[Sample], out: &mut dyn Write) -> Result<()> {
        let prefix = self.prefix.read().unwrap().clone();
        for sample in samples.iter().filter(|sample| sample.name().starts_with(&prefix)) {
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
    options: {
        /// Only metrics whose names begin with this text are shown.
        prefix: "string" = "",
    },
    live: { prefix: cluster }
}
