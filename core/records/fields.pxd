# These are the C types with which Cython compiles fields.py.  A name that is not declared here is a Python object.
# There are no pointers: bytes are read through typed memoryviews, whose indexes are checked.

import cython

ctypedef long long i64
ctypedef unsigned long long u64

@cython.locals(byte=u64, raw=u64, shift=int)
cdef (u64, i64) _varlong(const unsigned char[::1] body, i64 at)

@cython.locals(second=i64, raw=u64, last=i64)
cdef (i64, i64) _varint(const unsigned char[::1] body, i64 at)

@cython.locals(half=i64)
cdef i64 _signed(u64 raw) noexcept

@cython.locals(raw=i64)
cdef (i64, i64) _number(const unsigned char[::1] body, i64 at)

@cython.locals(length=i64, start=i64, at=i64, raw_time=u64, offset_delta=i64)
cpdef record_head(const unsigned char[::1] body)

cdef class RecordWalk:
    cdef const unsigned char[::1] body
    cdef readonly i64 count, at, index, headers_left, record_end, delta_min, delta_max, keyless, headers
    cdef readonly bint done

    @cython.locals(work=i64)
    cpdef i64 advance(self, i64 work_max)

    @cython.locals(body="const unsigned char[::1]", at=i64, work=i64, index=i64, raw=i64, end=i64, headers=i64,
                   raw_time=u64, last_time=u64)
    cdef i64 _check_records(self, i64 work_max)

    @cython.locals(headers=i64)
    cdef i64 _resume_headers(self, i64 work_max)

    @cython.locals(delta=i64)
    cdef void include_time(self, u64 raw_time) noexcept

@cython.locals(raw=i64)
cdef i64 _skip_headers(const unsigned char[::1] body, i64 at, i64 count)

@cython.locals(header=tuple, offset=i64, delta=i64, epoch=i64, sequence=i64, count=i64, walk=RecordWalk, work=i64)
cpdef check_plain_batch(batch, size_max, timestamp_max, i64 work_max, new_walk)

@cython.final
cdef class RecordCursor:
    cdef const unsigned char[::1] body
    cdef object data
    cdef readonly i64 index, length, end, timestamp_delta, offset_delta
    cdef readonly i64 key_at, key_size, value_at, value_size, headers_at, header_count

    @cython.locals(body="const unsigned char[::1]", at=i64, raw_time=u64)
    cpdef step(self)

    @cython.locals(_=i64)
    cpdef seek(self, i64 steps, offset_deltas, timestamp_delta_min)

@cython.final
cdef class SchemaIdScan:
    cdef RecordCursor cursor
    cdef i64 count, header_at, headers_left
    cdef readonly list prefixes

    @cython.locals(cursor=RecordCursor, work=i64)
    cpdef i64 advance(self, i64 work_max)

    @cython.locals(name_size=i64, name_at=i64, size=i64, at=i64)
    cdef _read_header(self)

    cdef _prefix(self, i64 at, i64 size)

cdef _field(data, i64 at, i64 size)

@cython.locals(_=i64, size=i64, headers=list)
cdef _headers(const unsigned char[::1] body, data, i64 at, i64 count, i64 end)

@cython.locals(body="const unsigned char[::1]", count=i64, at=i64)
cpdef decode_headers(bytes data)

@cython.locals(body="const unsigned char[::1]", _=i64, at=i64, raw=i64, start=i64, end=i64, decoded_end=i64,
               offset_delta=i64, header_count=i64, raw_time=u64, last_time=u64,
               offsets=list, timestamps=list, keys=list, values=list, all_headers=list)
cpdef decode(bytes data, i64 count, base_offset, base_timestamp)

@cython.locals(_=i64, raw=i64, ends=list)
cpdef record_ends(const unsigned char[::1] body, i64 at, i64 count)

@cython.locals(body="const unsigned char[::1]", index=i64, at=i64, raw=i64, start=i64, end=i64, keys=list)
cpdef record_keys(bytes data, i64 count)

@cython.final
cdef class KeyTable:
    cdef object new_hash
    cdef u64[::1] halves
    cdef unsigned int[::1] numbers
    cdef readonly u64 slots, used

    @cython.locals(digests="unsigned long long[::1]", number=i64, index=i64, low=u64, high=u64, slot=u64, older=i64)
    cpdef add(self, list keys, bytearray stays)

    @cython.locals(digests="unsigned long long[::1]", index=i64)
    cpdef mark_older(self, list keys, bytearray stays)

    @cython.locals(digests=list)
    cdef _digests(self, list keys)

    @cython.locals(slot=u64)
    cdef u64 _find(self, u64 low, u64 high)

@cython.locals(body="const unsigned char[::1]", at=i64, raw=i64, start=i64, end=i64, raw_time=u64, time_last=i64,
               parts=list, deltas=list)
cpdef kept_records(bytes data, stays, shift_ms)

@cython.locals(parts=list)
cpdef encode(rows, base_offset, base_timestamp)

@cython.locals(parts=list)
cdef _encode_headers(headers)

@cython.locals(scale=u64, mask=u64, size=i64, digest=u64, word=u64, mixed=u64)
cpdef murmur2(data)
