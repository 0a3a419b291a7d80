//! Prints what the controllers log.

use std::fmt::{Debug, Write};

use tracing::{Event, Level, Metadata, Subscriber, field::Field, span};

pub(crate) struct Printer;

impl Subscriber for Printer {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        let max = match metadata.target().starts_with("openraft") {
            true => Level::ERROR,
            false => Level::INFO,
        };
        metadata.is_event() && *metadata.level() <= max
    }

    fn event(&self, event: &Event<'_>) {
        let mut line = String::new();
        event.record(&mut |_: &Field, value: &dyn Debug| write!(line, " {value:?}").unwrap());
        println!("{:>24}{line}", event.metadata().level());
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}

    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}

    fn enter(&self, _: &span::Id) {}

    fn exit(&self, _: &span::Id) {}
}
