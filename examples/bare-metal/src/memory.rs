//! The board's memory: the heap, metered for each node, and the size of the program.

use core::alloc::{GlobalAlloc, Layout};
use core::mem::MaybeUninit;
use core::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use embedded_alloc::LlffHeap;

use crate::cluster::MEMBERS;

/// Size of the heap in bytes, for all nodes and the packets between them.
const HEAP: usize = 2 << 20;

/// One account for each node, and one for the rest.
const ACCOUNTS: usize = MEMBERS + 1;

/// The heap, and the memory in use by each account. Every allocation and release counts for the account that is open.
struct Metered {
    heap: LlffHeap,
    open: AtomicUsize,
    held: [AtomicUsize; ACCOUNTS],
    peak: [AtomicUsize; ACCOUNTS],
}

#[global_allocator]
static MEMORY: Metered = Metered {
    heap: LlffHeap::empty(),
    open: AtomicUsize::new(0),
    held: [const { AtomicUsize::new(0) }; ACCOUNTS],
    peak: [const { AtomicUsize::new(0) }; ACCOUNTS],
};

// SAFETY: every call goes to the heap inside; this type only counts.
#[allow(unsafe_code, reason = "an allocator's interface is unsafe")]
unsafe impl GlobalAlloc for Metered {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let before = self.heap.used();
        // SAFETY: the caller's promise.
        let place = unsafe { self.heap.alloc(layout) };
        let open = self.open.load(Relaxed);
        let taken = self.heap.used() - before;
        let held = self.held[open].fetch_add(taken, Relaxed) + taken;
        self.peak[open].fetch_max(held, Relaxed);
        place
    }

    unsafe fn dealloc(&self, place: *mut u8, layout: Layout) {
        let before = self.heap.used();
        // SAFETY: the caller's promise.
        unsafe { self.heap.dealloc(place, layout) };
        self.held[self.open.load(Relaxed)].fetch_sub(before - self.heap.used(), Relaxed);
    }
}

/// Gives the heap its memory. Must be called once, before the first allocation.
pub fn init() {
    static mut ROOM: [MaybeUninit<u8>; HEAP] = [MaybeUninit::uninit(); HEAP];
    assert_eq!(MEMORY.heap.free() + MEMORY.heap.used(), 0, "the heap has its memory already");
    // SAFETY: nothing else uses `ROOM`, and the assertion above ensures that it is handed over once.
    #[allow(unsafe_code, reason = "the heap takes over a piece of memory")]
    unsafe {
        MEMORY.heap.init(&raw mut ROOM as usize, HEAP);
    }
}

/// Calls `work` and counts its allocations and releases for a node.
pub fn on_account<T>(node: usize, work: impl FnOnce() -> T) -> T {
    let before = MEMORY.open.load(Relaxed);
    MEMORY.open.store(node + 1, Relaxed);
    let done = work();
    MEMORY.open.store(before, Relaxed);
    done
}

/// Returns the largest amount of heap that a node has used, in bytes.
pub fn peak(node: usize) -> usize {
    MEMORY.peak[node + 1].load(Relaxed)
}

/// Returns the size of the program's instructions and of its constants, in bytes.
pub fn program() -> (usize, usize) {
    // SAFETY: the linker script of cortex-m-rt defines these symbols, and only their addresses are used.
    #[allow(unsafe_code, reason = "the linker's symbols are foreign to the compiler")]
    unsafe extern "C" {
        safe static __vector_table: u8;
        safe static __etext: u8;
        safe static __srodata: u8;
        safe static __erodata: u8;
        safe static __sdata: u8;
        safe static __edata: u8;
    }
    let between = |start: *const u8, end: *const u8| end as usize - start as usize;
    let text = between(&raw const __vector_table, &raw const __etext);
    let constants =
        between(&raw const __srodata, &raw const __erodata) + between(&raw const __sdata, &raw const __edata);
    (text, constants)
}
