//! The functions of the C library that the simulation replaces. The linker prefers a program's own definitions to a shared library's.
//!
//! Each has the contract of the original, and relies on it for the pointers that it gets. A variadic function is declared with its longest
//! list of integers, which x86-64 and arm64 pass in the same registers. A call that is missing here gets EBADF for a simulated descriptor.

#![allow(unsafe_op_in_unsafe_fn, reason = "the C library's contracts cover every pointer")]

/// The C library's own function. The lookup takes no lock, because locks call these functions.
macro_rules! real {
    ($name:ident($($type:ty),*) -> $result:ty) => {{
        use std::sync::atomic::{AtomicPtr, Ordering::Relaxed};
        static REAL: AtomicPtr<c_void> = AtomicPtr::new(std::ptr::null_mut());
        if REAL.load(Relaxed).is_null() {
            let name = concat!(stringify!($name), "\0");
            REAL.store(libc::dlsym(libc::RTLD_NEXT, name.as_ptr().cast()), Relaxed);
        }
        std::mem::transmute::<*mut c_void, unsafe extern "C" fn($($type),*) -> $result>(REAL.load(Relaxed))
    }};
}

/// Defines a C function. On a simulated thread, and if the condition holds, it runs the body. An `Err` becomes `errno` and -1.
macro_rules! replace {
    ($(fn $name:ident($($argument:ident: $type:ty),*) -> $result:ty $(where $condition:expr)? => $body:expr;)*) => {$(
        #[unsafe(no_mangle)]
        unsafe extern "C" fn $name($($argument: $type),*) -> $result {
            if !(kernel::is_simulated() $(&& $condition)?) {
                return real!($name($($type),*) -> $result)($($argument),*);
            }
            let result: nix::Result<$result> = $body;
            result.unwrap_or_else(|errno| {
                errno.set();
                -1
            })
        }
    )*};
}

mod polling;
mod sockets;
mod threads;
mod time;

use std::{ffi::CStr, slice};

use nix::{
    errno::Errno,
    libc::{self, c_char, c_int, c_long, c_uint, c_void},
};
use rand::RngExt;

use crate::{descriptors, kernel};

replace! {
    fn getrandom(buffer: *mut u8, size: usize, flags: c_uint) -> isize where 0 < size => {
        buffer.write_bytes(0, size);
        kernel::with(|it| it.scheduler.random.fill(slice::from_raw_parts_mut(buffer, size)));
        Ok(size.cast_signed())
    };

    fn open64(path: *const c_char, flags: c_int, mode: c_uint) -> c_int where describes_machine(CStr::from_ptr(path)) => Err(Errno::ENOENT);

    fn syscall(number: c_long, a: usize, b: usize, c: usize, d: usize, e: usize, f: usize) -> isize
    where matches!(number, libc::SYS_futex | libc::SYS_getrandom) => match number {
        libc::SYS_futex => threads::futex(a as *mut u32, int(b), int(c).cast_unsigned(), d as *const _),
        _ => Ok(getrandom(a as *mut u8, b, 0)),
    };
}

pub(crate) unsafe fn real_syscall(number: c_long, [a, b, c, d, e, f]: [c_long; 6]) -> c_long {
    let syscall = real!(syscall(c_long, c_long, c_long, c_long, c_long, c_long, c_long) -> c_long);
    syscall(number, a, b, c, d, e, f)
}

/// The limits of CPUs and memory would give a seed another course on another machine.
fn describes_machine(path: &CStr) -> bool {
    let starts: [&[u8]; 3] = [b"/sys/", b"/proc/meminfo", b"/proc/self/cgroup"];
    starts.iter().any(|it| path.to_bytes().starts_with(it))
}

fn is_simulated(fd: c_int) -> bool {
    descriptors::FIRST <= fd
}

/// An `int` among variadic arguments.
#[allow(clippy::cast_possible_truncation, reason = "the rest of its register is undefined")]
fn int(register: usize) -> c_int {
    register as c_int
}
