//! The metrics of this process: its build, and what Linux reports, under the names that every Prometheus client uses.

use platform::process::{kernel_file, open_files};

use super::{Scrape, list};
use crate::process::version::BuildInfo;

/// USER_HZ is 100 on every Linux that Rust runs on; the kernel scales to it.
const TICKS_PER_SECOND: f64 = 100.0;

#[derive(Debug, Clone, Copy)]
pub struct ProcessUsage {
    /// The CPU time since the start of the process.
    pub cpu_seconds: f64,
    pub resident_bytes: f64,
}

/// The fields of `/proc/self/stat` after the program's name.
struct ProcStat(Vec<Option<f64>>);

pub(super) fn scrape(to: &mut Scrape<'_>) {
    let BuildInfo { version, commit } = BuildInfo::current();
    to.gauge(&list::BUILD_INFO, &[("version", version), ("commit", commit)], 1.0);
    if let Some(stat) = ProcStat::read() {
        scrape_stat(to, &stat);
    }
    if let Some(io) = kernel_file("/proc/self/io") {
        for (metric, field) in
            [(&list::DISK_READ_BYTES, "read_bytes: "), (&list::DISK_WRITE_BYTES, "write_bytes: ")]
        {
            let value = io.lines().find_map(|line| line.strip_prefix(field));
            if let Some(bytes) = value.and_then(|value| value.parse().ok()) {
                to.counter(metric, &[], bytes);
            }
        }
    }
    if let Some(files) = open_files() {
        to.gauge(&list::PROCESS_OPEN_FILES, &[], files as f64);
    }
    if let Ok((soft, _)) =
        nix::sys::resource::getrlimit(nix::sys::resource::Resource::RLIMIT_NOFILE)
    {
        to.gauge(&list::PROCESS_OPEN_FILES_MAX, &[], soft as f64);
    }
}

fn scrape_stat(to: &mut Scrape<'_>, stat: &ProcStat) {
    if let Some(usage) = stat.usage() {
        to.counter(&list::PROCESS_CPU_SECONDS, &[], usage.cpu_seconds);
        to.gauge(&list::PROCESS_RESIDENT_MEMORY, &[], usage.resident_bytes);
    }
    if let Some(threads) = stat.field(20) {
        to.gauge(&list::PROCESS_THREADS, &[], threads);
    }
    if let (Some(started), Some(booted)) = (stat.field(22), boot_time()) {
        to.gauge(&list::PROCESS_START_TIME, &[], booted + started / TICKS_PER_SECOND);
    }
    if let Some(bytes) = stat.field(23) {
        to.gauge(&list::PROCESS_VIRTUAL_MEMORY, &[], bytes);
    }
}

impl ProcessUsage {
    /// Returns the usage of this process, or `None` on a system without `/proc`.
    pub fn of_process() -> Option<Self> {
        ProcStat::read()?.usage()
    }
}

impl ProcStat {
    fn read() -> Option<Self> {
        let stat = kernel_file("/proc/self/stat")?;
        // The name of the program is in brackets and may hold blanks and brackets itself.
        let fields = stat.rsplit_once(')')?.1.split_whitespace();
        Some(Self(fields.map(|field| field.parse().ok()).collect()))
    }

    /// Returns a field by its number in proc(5). The state, which is the first field after the name, has the number 3.
    fn field(&self, number: usize) -> Option<f64> {
        *self.0.get(number - 3)?
    }

    fn usage(&self) -> Option<ProcessUsage> {
        Some(ProcessUsage {
            cpu_seconds: (self.field(14)? + self.field(15)?) / TICKS_PER_SECOND,
            resident_bytes: self.field(24)? * page_size()?,
        })
    }
}

fn boot_time() -> Option<f64> {
    let stat = kernel_file("/proc/stat")?;
    stat.lines().find_map(|line| line.strip_prefix("btime "))?.trim().parse().ok()
}

fn page_size() -> Option<f64> {
    let size = nix::unistd::sysconf(nix::unistd::SysconfVar::PAGE_SIZE).ok()??;
    Some(size as f64)
}
