//! Starts a mapped executable with the initial stack that the System V ABI prescribes ("Process Initialization"):
//!
//! ```text
//! argc, argv[0], …, null, envp[0], …, null, (type, value) pairs of the auxiliary vector, (AT_NULL, 0)
//! ```

use std::arch::asm;
use std::ffi::{c_char, c_ulong};

use crate::elf::Executable;

/// What the kernel tells a new program about itself and the machine; see getauxval(3).
pub struct AuxiliaryVector(Vec<[c_ulong; 2]>);

impl AuxiliaryVector {
    /// Copies the vector of this process. /proc/self/auxv is not readable if the program has file capabilities.
    ///
    /// # Safety
    ///
    /// `envp` must point to the environment block of the initial stack.
    pub unsafe fn after(envp: *const *const c_char) -> Self {
        // SAFETY: the iterator is read only up to the `AT_NULL` entry, which is still part of the initial stack.
        let words = (0..).map(|i| unsafe { envp.cast::<c_ulong>().wrapping_add(i).read() });
        // Several null pointers follow the variables if the dynamic loader has removed unsafe ones.
        let mut words = (words.skip_while(|&word| word != 0)).skip_while(|&word| word == 0);
        let pairs = std::iter::from_fn(|| Some([words.next()?, words.next()?]));
        Self(pairs.take_while(|pair| pair[0] != libc::AT_NULL).collect())
    }

    /// Returns the words of a vector that describes `executable` instead of the launcher.
    fn words_for(self, executable: &Executable) -> impl Iterator<Item = usize> {
        let pairs = self.0.into_iter().chain([[libc::AT_NULL, 0]]);
        pairs.flat_map(|[kind, value]| {
            let value = match kind {
                libc::AT_ENTRY => executable.entry,
                libc::AT_PHDR => executable.program_headers,
                libc::AT_PHNUM => executable.program_header_count,
                libc::AT_BASE => executable.loader_base,
                _ => value as usize,
            };
            [kind as usize, value]
        })
    }
}

/// Transfers control to the executable's dynamic loader. The launcher's memory and descriptors are never released.
pub fn start(
    executable: &Executable,
    argv: &[&[u8]],
    environment: &[Vec<u8>],
    auxiliary: AuxiliaryVector,
) -> ! {
    let mut words = vec![argv.len()];
    words.extend(string_array(argv));
    words.extend(string_array(environment));
    words.extend(auxiliary.words_for(executable));
    // An even number of words keeps the stack pointer aligned to 16 bytes.
    words.resize(words.len().next_multiple_of(2), 0);
    // SAFETY: the executable and its loader are mapped, and `words` is an initial stack that describes them.
    unsafe { push_and_jump(&words, executable.loader_entry) }
}

/// Returns the addresses of C strings, followed by a null pointer. The strings are adjacent, which libuv relies on.
fn string_array(strings: &[impl AsRef<[u8]>]) -> Vec<usize> {
    let mut block = Vec::new();
    let mut offsets = Vec::new();
    for string in strings {
        offsets.push(block.len());
        block.extend_from_slice(string.as_ref());
        block.push(0);
    }
    let start = block.leak().as_mut_ptr() as usize;
    let addresses = offsets.into_iter().map(|offset| start + offset);
    addresses.chain([0]).collect()
}

/// Pushes `words` onto the main thread's stack, last word first, and jumps to `entry`.
#[cfg(target_arch = "x86_64")]
unsafe fn push_and_jump(words: &[usize], entry: usize) -> ! {
    // SAFETY: the code never returns, so it may overwrite the stack pointer and its input registers.
    unsafe {
        asm!(
            "and rsp, -16",
            "2:",
            "push qword ptr [{words} + 8 * {count} - 8]",
            "dec {count}",
            "jnz 2b",
            "jmp {entry}",
            words = in(reg) words.as_ptr(),
            count = in(reg) words.len(),
            entry = in(reg) entry,
            options(noreturn),
        )
    }
}

/// Pushes `words` onto the main thread's stack, last pair first, and jumps to `entry`.
#[cfg(target_arch = "aarch64")]
unsafe fn push_and_jump(words: &[usize], entry: usize) -> ! {
    let range = words.as_ptr_range();
    // SAFETY: the code never returns, so it may overwrite the stack pointer and any register.
    unsafe {
        asm!(
            "2:",
            "ldp x2, x3, [x1, #-16]!",
            "stp x2, x3, [sp, #-16]!",
            "cmp x1, x0",
            "b.ne 2b",
            "br x16",
            in("x0") range.start,
            in("x1") range.end,
            in("x16") entry,
            options(noreturn),
        )
    }
}
