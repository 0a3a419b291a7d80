//! The methods of [`Log`](super::Log), by subject. Each documents its contract, and hands the work to a part or a job.

mod cleanup;
mod durability;
mod integrity;
mod producers;
mod records;
