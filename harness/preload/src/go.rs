//! Reads Go programs, on which the library has no effect because they make their own system calls.
//!
//! Even a stripped program has the tables with which Go prints a panic. This module follows their layout
//! since Go 1.20, and uses the names of `runtime/symtab.go`. Anything unexpected ends a stack early.

use std::fs::{self, File};
use std::ops::Range;
use std::os::unix::fs::FileExt as _;

use crate::frame::Frame;

/// The start of the `pcHeader` of a program whose instructions can start at any byte, as on x86-64.
const HEADER: u64 = 0x0801_0000_ffff_fff1;
/// The application's frame is rarely more than twenty from its write.
const MAX_FRAMES: usize = 100;
/// Far more than any path or function name needs.
const MAX_TEXT_LEN: usize = 1024;
/// Enough for the lines of a function with thousands of statements.
const MAX_TABLE_LEN: usize = 1 << 16;

// The fields of `moduledata`, in words.
const FUNCNAMETAB: u64 = 1;
const CUTAB: u64 = 4;
const FILETAB: u64 = 7;
const PCTAB: u64 = 10;
const PCLNTABLE: u64 = 13;
const FTAB: u64 = 16;
const FTAB_LEN: u64 = 17;
const TEXT: u64 = 22;
/// The places at which `gofunc` has been. Go 1.27 has added three fields before it.
const GOFUNC: Range<u64> = 40..48;

// The fields of `_func`, in bytes. The arrays `pcdata` and `funcdata` follow it.
const NAME_OFF: u64 = 4;
const PCSP: u64 = 16;
const PCFILE: u64 = 20;
const PCLN: u64 = 24;
const NPCDATA: u64 = 28;
const CU_OFFSET: u64 = 32;
const PCDATA: u64 = 44;
const PCDATA_INL_TREE_INDEX: u64 = 2;
const FUNCDATA_INL_TREE: u64 = 3;

// An `inlinedCall` has its name at the same place as a `_func`.
const PARENT_PC: u64 = 8;
const INLINED_CALL_LEN: u64 = 16;

/// An executable, or the memory of a process. Its content is not trusted.
struct Image(File);

impl Image {
    fn open(task: i32, name: &str) -> Option<Self> {
        File::open(format!("/proc/{task}/{name}")).ok().map(Self)
    }

    /// Reads the number of `size` bytes that lies `offset` bytes after `start`.
    fn number(&self, start: u64, offset: u64, size: usize) -> Option<u64> {
        let mut bytes = [0; 8];
        self.0
            .read_exact_at(&mut bytes[..size], start.checked_add(offset)?)
            .ok()?;
        Some(u64::from_le_bytes(bytes))
    }

    fn bytes(&self, start: u64, offset: u64, limit: usize) -> Option<Vec<u8>> {
        let mut bytes = vec![0; limit];
        let length = self
            .0
            .read_at(&mut bytes, start.checked_add(offset)?)
            .ok()?;
        bytes.truncate(length);
        Some(bytes)
    }

    fn text(&self, start: u64, offset: u64) -> Option<String> {
        let bytes = self.bytes(start, offset, MAX_TEXT_LEN)?;
        let text = std::ffi::CStr::from_bytes_until_nul(&bytes).ok()?;
        Some(text.to_string_lossy().into_owned())
    }

    /// Returns the addresses of a section of a 64-bit executable. The numbers are from elf(5).
    fn section(&self, name: &str) -> Option<Range<u64>> {
        let headers = self.number(0, 0x28, 8)?; // e_shoff
        let size = self.number(0, 0x3a, 2)?; // e_shentsize
        let count = self.number(0, 0x3c, 2)?; // e_shnum
        let field = |index: u64, at, length| self.number(headers, index * size + at, length);
        let names = field(self.number(0, 0x3e, 2)?, 0x18, 8)?; // sh_offset of e_shstrndx
        let name_of = |index| self.text(names, field(index, 0, 4)?);
        let index = (0..count).find(|index| name_of(*index).as_deref() == Some(name))?;
        let start = field(index, 0x10, 8)?; // sh_addr
        Some(start..start.checked_add(field(index, 0x20, 8)?)?) // sh_size
    }

    /// Go's runtime needs this section. The build information would not do, because some programs
    /// leave it out, such as the `esbuild` that `tsx` starts.
    fn is_go(&self) -> bool {
        self.section(".noptrdata").is_some()
    }
}

/// Returns whether the process with this ID runs a Go program.
pub fn is_go(process: i32) -> bool {
    Image::open(process, "exe").is_some_and(|program| program.is_go())
}

/// The tables in the memory of a Go process.
pub(crate) struct Tables {
    memory: Image,
    /// The address of `moduledata`.
    module: u64,
    /// The address of the data that `funcdata` refers to.
    function_data: u64,
}

impl Tables {
    /// Returns `None` unless `thread` runs a Go program at its fixed address, as `go build` makes it.
    pub(crate) fn open(thread: i32) -> Option<Self> {
        let program = Image::open(thread, "exe")?;
        let memory = Image::open(thread, "mem")?;
        let tables = program.section(".gopclntab")?;
        let header = tables.start;
        memory
            .number(header, 0, 8)
            .filter(|start| *start == HEADER)?;
        // `moduledata` starts with the header's address. It has its own section since Go 1.26.
        let data = program
            .section(".go.module")
            .or_else(|| program.section(".noptrdata"))?;
        let length = (data.end - data.start).min(program.0.metadata().ok()?.len());
        let bytes = memory.bytes(data.start, 0, length.try_into().ok()?)?;
        let (words, _) = bytes.as_chunks::<8>();
        let index = words
            .iter()
            .position(|word| *word == header.to_le_bytes())?;
        let module = data.start + 8 * index as u64;
        let word = |field: u64| memory.number(module, 8 * field, 8);
        // Since Go 1.26, that data is in the section of the tables, and no field just before it points there.
        let mut addresses = GOFUNC.filter_map(word);
        let inside = addresses.find(|address| (header + 1..tables.end).contains(address));
        Some(Self {
            function_data: inside.or_else(|| word(GOFUNC.start))?,
            memory,
            module,
        })
    }

    /// Returns the frames of a `thread` that sleeps in a system call, from the innermost on.
    pub(crate) fn stack(&self, thread: i32) -> Vec<Frame> {
        let mut frames = Vec::new();
        self.unwind(thread, &mut frames);
        frames
    }

    /// Adds frames until one cannot be read.
    fn unwind(&self, thread: i32, frames: &mut Vec<Frame>) -> Option<()> {
        let (mut stack, mut counter) = registers(thread)?;
        while frames.len() < MAX_FRAMES {
            // The counter is that of the next instruction, which can be on another line.
            let (function, position) = self.function_at(counter.checked_sub(1)?)?;
            self.add_frames(function, position, frames)?;
            if frames.last()?.function == "runtime.goexit" {
                break;
            }
            // `PCSP` gives the size of the frame at this position. The return address follows the
            // frame, and the caller's frame follows that.
            let size = self.value(function, PCSP, position)?;
            counter = self.memory.number(stack, size, 8)?;
            stack += size + 8;
        }
        Some(())
    }

    /// Adds the frames of the functions that are inlined at `position`, and then that of `function`.
    fn add_frames(&self, function: u64, mut position: u64, frames: &mut Vec<Frame>) -> Option<()> {
        while frames.len() < MAX_FRAMES {
            let inlined = self.inlined_call(function, position);
            let file = self.field(function, CU_OFFSET)? + self.value(function, PCFILE, position)?;
            let path = self.field(self.table(CUTAB)?, 4 * file)?;
            let name = self.field(inlined.unwrap_or(function), NAME_OFF)?;
            frames.push(Frame {
                file: self.memory.text(self.table(FILETAB)?, path)?,
                line: self.value(function, PCLN, position)?.try_into().ok()?,
                function: self.memory.text(self.table(FUNCNAMETAB)?, name)?,
            });
            let Some(call) = inlined else { break };
            position = self.field(call, PARENT_PC)?;
        }
        Some(())
    }

    /// Returns the address of the `inlinedCall` record for the code at `position`, or `None` if
    /// that code was not inlined into `function`.
    fn inlined_call(&self, function: u64, position: u64) -> Option<u64> {
        let count = self
            .field(function, NPCDATA)
            .filter(|count| *count > PCDATA_INL_TREE_INDEX)?;
        let index = self.value(function, PCDATA + 4 * PCDATA_INL_TREE_INDEX, position)?;
        let tree = self.field(function, PCDATA + 4 * (count + FUNCDATA_INL_TREE))?;
        self.function_data
            .checked_add(tree + index * INLINED_CALL_LEN)
    }

    /// Returns the `_func` whose code has `address`, and the position in that code.
    fn function_at(&self, address: u64) -> Option<(u64, u64)> {
        let target = address.checked_sub(self.table(TEXT)?)?;
        // The list is sorted. Each entry has the start of the code, and the place of the `_func`.
        let list = self.table(FTAB)?;
        let mut range = 0..self.field(self.module, 8 * FTAB_LEN)?.checked_sub(1)?;
        while range.end - range.start > 1 {
            let middle = range.start.midpoint(range.end);
            if self.field(list, 8 * middle)? <= target {
                range.start = middle;
            } else {
                range.end = middle;
            }
        }
        let function = self
            .table(PCLNTABLE)?
            .checked_add(self.field(list, 8 * range.start + 4)?)?;
        Some((
            function,
            target.checked_sub(self.field(list, 8 * range.start)?)?,
        ))
    }

    /// Looks `position` up in the table to which a `field` of `function` refers.
    fn value(&self, function: u64, field: u64, position: u64) -> Option<u64> {
        let start = self.field(function, field).filter(|start| *start != 0)?;
        look_up(
            &self
                .memory
                .bytes(self.table(PCTAB)?, start, MAX_TABLE_LEN)?,
            position,
        )
    }

    fn table(&self, index: u64) -> Option<u64> {
        self.memory.number(self.module, 8 * index, 8)
    }

    fn field(&self, start: u64, offset: u64) -> Option<u64> {
        self.memory.number(start, offset, 4)
    }
}

/// Returns the stack pointer and the program counter, which end the line of `proc_pid_syscall(5)`.
fn registers(thread: i32) -> Option<(u64, u64)> {
    // The thread wakes the supervisor first, and may not get to sleep for a moment.
    let deadline = std::time::Instant::now() + std::time::Duration::from_millis(100);
    let call = loop {
        let call = fs::read_to_string(format!("/proc/{thread}/syscall")).ok()?;
        if call != "running\n" || std::time::Instant::now() > deadline {
            break call;
        }
        std::thread::yield_now();
    };
    let mut numbers = call
        .trim_end()
        .rsplit(" 0x")
        .map(|digits| u64::from_str_radix(digits, 16));
    let counter = numbers.next()?.ok()?;
    Some((numbers.next()?.ok()?, counter))
}

/// Returns the value at `position`, unless it is negative. `table` has pairs of varints: the change of the
/// value in zigzag encoding, and the number of bytes of code for which the new value holds.
fn look_up(table: &[u8], position: u64) -> Option<u64> {
    let mut numbers = table.split_inclusive(|byte| byte & 0x80 == 0).map(|bytes| {
        bytes
            .iter()
            .rfold(0_u32, |number, byte| number << 7 | u32::from(byte & 0x7f))
    });
    let mut value = -1_i64;
    let mut end = 0;
    while end <= position {
        // Only the first change can be zero. Any other zero ends the table.
        let change = i64::from(numbers.next().filter(|change| *change != 0 || end == 0)?);
        value += (change >> 1) ^ -(change & 1);
        end += u64::from(numbers.next()?);
    }
    value.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_holds_for_a_range_of_the_code() {
        // -1 for 4 bytes, 199 for 2 bytes, and 198 for 1 byte.
        let table = [0, 4, 0x90, 0x03, 2, 1, 1, 0, 9, 9];
        let values = [3, 4, 5, 6, 7].map(|position| look_up(&table, position));
        assert_eq!(values, [None, Some(199), Some(199), Some(198), None]);
    }

    #[test]
    fn another_program_has_sections_but_no_tables() {
        let own = std::process::id().cast_signed();
        assert!(Image::open(own, "exe").unwrap().section(".text").is_some());
        assert!(!is_go(own));
        assert!(Tables::open(own).is_none());
    }

    #[test]
    fn a_go_program_needs_no_build_information() {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(
            directory.path().join("go.s"),
            ".section .noptrdata\n.zero 4096\n",
        )
        .unwrap();
        let mut assembler = std::process::Command::new("cc");
        assembler.args(["-c", "go.s"]).current_dir(&directory);
        assert!(assembler.status().unwrap().success());
        let object = std::fs::File::open(directory.path().join("go.o")).unwrap();
        assert!(Image(object).is_go());
    }
}
