//! A node: starts the layers below it in order, runs their background tasks, and stops them.
//!
//! ```text
//! start   ports reserved -> probes served -> directories locked -> controller -> registration -> logs opened -> ports opened
//! stop    nothing new accepted -> in-flight requests -> connections cut -> controller -> logs closed, clean shutdown marked
//! ```

mod addresses;
mod background;
mod collectors;
mod console;
mod health;
mod running;
mod start;
mod zookeeper;

pub use self::{
    running::Running,
    start::{StartError, start, start_on},
};
