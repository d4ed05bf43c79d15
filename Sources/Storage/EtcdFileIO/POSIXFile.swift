// One open file of the operating system.

import CEtcdSystem
import EtcdBase
import Synchronization

#if canImport(Glibc)
import Glibc
#elseif canImport(Musl)
import Musl
#endif

final class POSIXFile: File {
    let path: String
    /// The number of the file descriptor; -1 once the file is closed.
    private let number: Atomic<Int32>
    /// The shared file descriptor; nil once the file is closed.
    private let descriptor: Mutex<FileDescriptor?>
    private let background: POSIXFileSystem.Background

    init(path: String, descriptor: FileDescriptor, background: @escaping POSIXFileSystem.Background) {
        self.path = path
        number = Atomic(descriptor.number)
        self.descriptor = Mutex(descriptor)
        self.background = background
    }

    private var open: Int32 { number.load(ordering: .relaxed) }

    func read(into buffer: UnsafeMutableRawBufferPointer, at offset: UInt64) throws(FileError) -> Int {
        var done = 0
        while done < buffer.count {
            let count = retrying { pread(open, buffer.baseAddress?.advanced(by: done), buffer.count - done, off_t(offset) + done) }
            if count < 0 { throw systemError("read", path) }
            if count == 0 { break }
            done += count
        }
        return done
    }

    func write(_ buffer: UnsafeRawBufferPointer, at offset: UInt64) throws(FileError) {
        var done = 0
        while done < buffer.count {
            let count = retrying { pwrite(open, buffer.baseAddress?.advanced(by: done), buffer.count - done, off_t(offset) + done) }
            if count < 0 { throw systemError("write", path) }
            done += count
        }
    }

    func write(_ pieces: [Bytes], at offset: UInt64) throws(FileError) {
        // Small pieces are copied into one buffer for one call. Most are frames of a few hundred bytes, for which a gathering
        // write (`pwritev`) costs more than copying. Large ones go by themselves, so that they are not in memory twice.
        var (rest, offset): (ArraySlice<Bytes>, UInt64) = (pieces[...], offset)
        while let first = rest.first {
            var (end, size): (Int, Int) = (rest.startIndex + 1, first.count)
            while end < rest.endIndex, size + rest[end].count <= Self.joinedBytesMax {
                size += rest[end].count
                end += 1
            }
            try write(joining: rest[..<end], size: size, at: offset)
            rest = rest[end...]
            offset += UInt64(size)
        }
    }

    private static let joinedBytesMax: Int = 1 << 20

    private func write(joining pieces: ArraySlice<Bytes>, size: Int, at offset: UInt64) throws(FileError) {
        if pieces.count == 1, let only = pieces.first {
            return try only.withUnsafeBytes { (buffer) throws(FileError) in try write(buffer, at: offset) }
        }
        var joined: [UInt8] = []
        joined.reserveCapacity(size)
        for piece in pieces { piece.withUnsafeBytes { joined.append(contentsOf: $0) } }
        try joined.withUnsafeBufferPointer { (buffer) throws(FileError) in
            try write(UnsafeRawBufferPointer(buffer), at: offset)
        }
    }

    func synchronizeData() throws(FileError) {
        if retrying({ fdatasync(open) }) == 0 { return }
        let error = systemError("fdatasync", path)
        // The system counts the lost data as saved, and would return them to the next process that reads the file, as long as it has
        // them in memory. This makes it forget them, so that the next process finds what is on the disk.
        posix_fadvise(open, 0, 0, POSIX_FADV_DONTNEED)
        throw error
    }

    private func status() throws(FileError) -> stat {
        var information = stat()
        if fstat(open, &information) != 0 { throw systemError("stat", path) }
        return information
    }

    func size() throws(FileError) -> UInt64 { UInt64(try status().st_size) }

    func identity() throws(FileError) -> FileIdentity {
        let information = try status()
        return FileIdentity(device: UInt64(information.st_dev), inode: UInt64(information.st_ino))
    }

    func modificationTime() throws(FileError) -> Int64 {
        let information = try status()
        return Int64(information.st_mtim.tv_sec) &* 1_000_000_000 &+ Int64(information.st_mtim.tv_nsec)
    }

    func truncate(to size: UInt64) throws(FileError) {
        if retrying({ ftruncate(open, off_t(size)) }) != 0 { throw systemError("truncate", path) }
    }

    func preallocate(to size: UInt64) throws(FileError) {
        let before = try self.size()
        if retrying({ file_allocate(open, Int64(size)) }) == 0 { return }
        let number = errno
        switch number {
        case EOPNOTSUPP, EINVAL, ENOSYS:
            // The file system cannot reserve blocks, so the file is only lengthened.
            if before < size { try truncate(to: size) }
        default:
            // On a full disk, ext4 has given the file all the space that was left.
            try? truncate(to: before)
            throw systemError("fallocate", path, number)
        }
    }

    func writeZeroes(from start: UInt64, to end: UInt64, forWritesOf size: Int) throws(FileError) {
        // Linux caches a file in units as large as the write that fills them. Each later write and sync walks through its whole unit,
        // and `/proc/PID/io` counts all of it as written.
        let page = Int(getpagesize())
        let zeroes = Bytes([UInt8](repeating: 0, count: (size / page + 1) * page))
        var offset = start
        while offset < end {
            let next = min(end, offset - offset % UInt64(page) + UInt64(zeroes.count))
            try write([zeroes.prefix(Int(next - offset))], at: offset)
            offset = next
        }
    }

    func bypassCache(_ bypasses: Bool) -> Bool {
        #if os(Linux)
        let flags = fcntl(open, F_GETFL)
        guard flags >= 0 else { return false }
        let wanted = bypasses ? flags | Self.direct : flags & ~Self.direct
        return fcntl(open, F_SETFL, wanted) == 0 && bypasses
        #else
        return false
        #endif
    }

    func tryLock() throws(FileError) -> Bool {
        // Go's bbolt uses `flock`, and Go's write-ahead log uses record locks. A lock of one kind does not exclude one
        // of the other, so this takes both.
        if retrying({ flock(open, LOCK_EX | LOCK_NB) }) != 0 {
            if errno == EWOULDBLOCK { return false }
            throw systemError("flock", path)
        }
        if setRecordLock(F_WRLCK) { return true }
        let isHeld = errno == EAGAIN || errno == EACCES
        // Read-only descriptors and some file systems do not support record locks. Then `flock` has to suffice.
        if isHeld { try unlock() }
        return !isHeld
    }

    func lock() throws(FileError) {
        if retrying({ flock(open, LOCK_EX) }) != 0 { throw systemError("flock", path) }
        // If record locks are not supported, `flock` has to suffice.
        _ = setRecordLock(F_WRLCK, waits: true)
    }

    func unlock() throws(FileError) {
        _ = setRecordLock(F_UNLCK)
        if retrying({ flock(open, LOCK_UN) }) != 0 { throw systemError("flock", path) }
    }

    /// Linux's F_OFD_SETLK, the same on all its architectures; the C library's headers hide it from Swift.
    private static let setOpenFileLock: Int32 = 37
    /// Linux's F_OFD_SETLKW, which sets a lock like F_OFD_SETLK, but waits for it.
    private static let awaitOpenFileLock: Int32 = 38

    #if arch(arm64) || arch(arm) || arch(powerpc64le)
    /// Linux's O_DIRECT on this architecture; the C library's headers hide it from Swift.
    private static let direct: Int32 = 0o200000
    #else
    /// Linux's O_DIRECT; the C library's headers hide it from Swift.
    private static let direct: Int32 = 0o40000
    #endif

    /// Sets or clears the record lock on the whole file. The lock belongs to this open file, not to the process.
    private func setRecordLock(_ type: Int32, waits: Bool = false) -> Bool {
        #if os(Linux)
        var lock = flock()
        lock.l_type = Int16(type)
        lock.l_whence = Int16(SEEK_SET)
        return retrying({ fcntl(open, waits ? Self.awaitOpenFileLock : Self.setOpenFileLock, &lock) }) == 0
        #else
        return true
        #endif
    }

    func map(length: Int) throws(FileError) -> MappedRegion {
        // The mapping keeps the descriptor open. Otherwise the last `munmap` of a removed file would free its blocks,
        // and no other thread could map memory meanwhile.
        let descriptor = descriptor.withLock { $0 }
        let address = mmap(nil, length, PROT_READ, MAP_SHARED | MAP_NORESERVE, open, 0)
        guard let address, address != MAP_FAILED else { throw systemError("mmap", path) }
        // Reads of a B+tree are random, so a page fault must not load the pages around it. Scans of many pages request
        // them with `readAhead`.
        madvise(address, length, MADV_RANDOM)
        return MappedRegion(
            bytes: UnsafeRawBufferPointer(start: address, count: length),
            release: { [background] region in
                let address = UInt(bitPattern: region.baseAddress), count = region.count
                background {
                    unmap(address, count)
                    withExtendedLifetime(descriptor) {}
                }
            },
            dropPages: { region in advise(region, MADV_DONTNEED) },
            lock: { [path] (region) throws(FileError) in
                // `mlock` reads the missing pages, and without this advice it would read them one by one.
                advise(region, MADV_SEQUENTIAL)
                defer { advise(region, MADV_RANDOM) }
                guard mlock(region.baseAddress, region.count) != 0 else { return }
                let number = errno
                var error = systemError("mlock", path, number)
                error.reason += " (RLIMIT_MEMLOCK is \(Self.lockedMemoryLimit))"
                throw error
            },
            unlock: { region in _ = munlock(region.baseAddress, region.count) },
            prefetch: { region in readPagesAhead(region) },
            findResidentPages: { region in residentPages(region) }
        )
    }

    /// The limit on locked memory for processes without CAP_IPC_LOCK, as text.
    private static var lockedMemoryLimit: String {
        // The value of `RLIMIT_MEMLOCK`, a name that Swift cannot import.
        let number: __rlimit_resource_t = 8
        var limits = rlimit()
        guard getrlimit(number, &limits) == 0 else { return "unknown" }
        return limits.rlim_cur == rlim_t.max ? "unlimited" : "\(limits.rlim_cur) bytes"
    }

    func close() {
        number.store(-1, ordering: .relaxed)
        // The descriptor is released after the mutex is unlocked. If this was its last use, releasing it closes the
        // file, which may take long.
        _ = descriptor.withLock { $0.take() }
    }
}

extension FileError {
    /// Whether the disk has lost a part of the file. Unlike a missing permission, nobody can mend that.
    package var isUnreadable: Bool { operation == "read" && [EIO, EBADMSG, EUCLEAN, ENODATA].contains(number) }
    package var isOutOfSpace: Bool { number == ENOSPC || number == EDQUOT }
    /// Whether the system rejected the arguments, such as the alignment of a direct write.
    var isInvalidArgument: Bool { number == EINVAL }
}
