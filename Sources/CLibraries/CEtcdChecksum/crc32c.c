// CRC-32C, polynomial 0x1EDC6F41 reflected (0x82F63B78). Uses the processor's CRC instructions if it has them, otherwise a
// table.
#include "CEtcdChecksum.h"

#include <pthread.h>
#include <stdatomic.h>
#include <string.h>

static uint32_t table[8][256];
static atomic_int table_ready;

static void build_table(void) {
    for (uint32_t byte = 0; byte < 256; byte++) {
        uint32_t value = byte;
        for (int bit = 0; bit < 8; bit++) {
            value = (value >> 1) ^ ((value & 1) ? 0x82F63B78u : 0);
        }
        table[0][byte] = value;
    }
    for (uint32_t byte = 0; byte < 256; byte++) {
        for (int slice = 1; slice < 8; slice++) {
            table[slice][byte] = (table[slice - 1][byte] >> 8) ^ table[0][table[slice - 1][byte] & 0xFF];
        }
    }
    atomic_store_explicit(&table_ready, 1, memory_order_release);
}

uint32_t cchecksum_crc32c_portable(uint32_t crc, const void *data, size_t length) {
    // Two threads may build the table at the same time. That is safe, because both write the same values.
    if (!atomic_load_explicit(&table_ready, memory_order_acquire)) {
        build_table();
    }
    const uint8_t *bytes = data;
    uint32_t state = ~crc;
    while (length >= 8) {
        uint32_t low, high;
        memcpy(&low, bytes, 4);
        memcpy(&high, bytes + 4, 4);
#if __BYTE_ORDER__ == __ORDER_BIG_ENDIAN__
        low = __builtin_bswap32(low);
        high = __builtin_bswap32(high);
#endif
        low ^= state;
        state = table[7][low & 0xFF] ^ table[6][(low >> 8) & 0xFF] ^ table[5][(low >> 16) & 0xFF] ^ table[4][low >> 24]
            ^ table[3][high & 0xFF] ^ table[2][(high >> 8) & 0xFF] ^ table[1][(high >> 16) & 0xFF] ^ table[0][high >> 24];
        bytes += 8;
        length -= 8;
    }
    while (length-- > 0) {
        state = (state >> 8) ^ table[0][(state ^ *bytes++) & 0xFF];
    }
    return ~state;
}

#if defined(__x86_64__)

// The instruction needs three cycles for its result, but can begin in each. So three neighbouring blocks are summed side by side.
enum { block_bytes = 128 };

// What a block of zeros makes of each byte of the state. A CRC is linear, so this suffices to join the sums of two blocks.
static uint32_t after_block[4][256];
static pthread_once_t after_block_once = PTHREAD_ONCE_INIT;

__attribute__((target("sse4.2"))) static void build_after_block(void) {
    for (int position = 0; position < 4; position++) {
        for (uint32_t byte = 0; byte < 256; byte++) {
            uint64_t state = byte << 8 * position;
            for (int done = 0; done < block_bytes; done += 8) {
                state = __builtin_ia32_crc32di(state, 0);
            }
            after_block[position][byte] = (uint32_t)state;
        }
    }
}

static inline uint32_t skip_block(uint64_t state) {
    return after_block[0][state & 0xFF] ^ after_block[1][(state >> 8) & 0xFF] ^ after_block[2][(state >> 16) & 0xFF]
        ^ after_block[3][(state >> 24) & 0xFF];
}

static inline uint64_t word_at(const uint8_t *bytes) {
    uint64_t word;
    memcpy(&word, bytes, 8);
    return word;
}

__attribute__((target("sse4.2"))) static uint32_t crc32c_sse42(uint32_t crc, const void *data, size_t length) {
    const uint8_t *bytes = data;
    uint64_t state = (uint32_t)~crc;
    if (length >= 3 * block_bytes) {
        pthread_once(&after_block_once, build_after_block);
    }
    while (length >= 3 * block_bytes) {
        uint64_t second = 0, third = 0;
        for (int at = 0; at < block_bytes; at += 8) {
            state = __builtin_ia32_crc32di(state, word_at(bytes + at));
            second = __builtin_ia32_crc32di(second, word_at(bytes + block_bytes + at));
            third = __builtin_ia32_crc32di(third, word_at(bytes + 2 * block_bytes + at));
        }
        state = skip_block(skip_block(state) ^ second) ^ third;
        bytes += 3 * block_bytes;
        length -= 3 * block_bytes;
    }
    while (length >= 8) {
        state = __builtin_ia32_crc32di(state, word_at(bytes));
        bytes += 8;
        length -= 8;
    }
    uint32_t narrow = (uint32_t)state;
    while (length-- > 0) {
        narrow = __builtin_ia32_crc32qi(narrow, *bytes++);
    }
    return ~narrow;
}

uint32_t cchecksum_crc32c(uint32_t crc, const void *data, size_t length) {
    if (__builtin_cpu_supports("sse4.2")) {
        return crc32c_sse42(crc, data, length);
    }
    return cchecksum_crc32c_portable(crc, data, length);
}

#elif defined(__aarch64__) && (defined(__ARM_FEATURE_CRC32) || defined(__linux__))

// Compilers for Linux assume ARMv8.0, where the instructions are optional.
#if defined(__ARM_FEATURE_CRC32)
#define HAS_CRC_INSTRUCTIONS 1
#else
#include <sys/auxv.h>
#define HAS_CRC_INSTRUCTIONS (getauxval(AT_HWCAP) & HWCAP_CRC32)
#endif

__attribute__((target("crc"))) static uint32_t crc32c_arm(uint32_t crc, const void *data, size_t length) {
    const uint8_t *bytes = data;
    uint32_t state = ~crc;
    while (length >= 8) {
        uint64_t word;
        memcpy(&word, bytes, 8);
        state = __builtin_arm_crc32cd(state, word);
        bytes += 8;
        length -= 8;
    }
    while (length-- > 0) {
        state = __builtin_arm_crc32cb(state, *bytes++);
    }
    return ~state;
}

uint32_t cchecksum_crc32c(uint32_t crc, const void *data, size_t length) {
    if (HAS_CRC_INSTRUCTIONS) {
        return crc32c_arm(crc, data, length);
    }
    return cchecksum_crc32c_portable(crc, data, length);
}

#else

uint32_t cchecksum_crc32c(uint32_t crc, const void *data, size_t length) {
    return cchecksum_crc32c_portable(crc, data, length);
}

#endif
