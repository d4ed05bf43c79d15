// Functions of the C library that make its allocator return memory to the system. Swift's module of the C library lacks them.
#include <features.h>
#ifdef __GLIBC__
#include <malloc.h>

/// Returns unused pages to the system.
static inline void allocator_trim(void) { malloc_trim(0); }

/// Makes the allocator map each block of `block_bytes` or more separately, and return it to the system when it is freed. By default, the C
/// library raises this size up to 32 MB when large blocks are freed. It then keeps the memory of smaller blocks after they are
/// freed.
///
/// That also keeps the library from raising its limit for free memory at the end of a heap, which is 128 KB. Each batch of requests
/// would then get new pages and return them.
static inline void allocator_map_large_blocks(int block_bytes, int kept_bytes) {
    mallopt(M_MMAP_THRESHOLD, block_bytes);
    mallopt(M_TRIM_THRESHOLD, kept_bytes);
}

/// Threads share this many heaps. The default is eight for each processor of the host, and each keeps its own free memory.
static inline void allocator_limit_arenas(int count) { mallopt(M_ARENA_MAX, count); }
#else
static inline void allocator_map_large_blocks(int block_bytes, int kept_bytes) {}
static inline void allocator_limit_arenas(int count) {}
static inline void allocator_trim(void) {}
#endif
