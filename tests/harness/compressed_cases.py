"""The same two records in many valid and invalid frames of each codec, written byte by byte."""

import dataclasses
import gzip
import struct
import zlib

from clients import codec

GZIP, SNAPPY, LZ4, ZSTD = 1, 2, 3, 4
VALUE = b"value " * 4
RECORDS = [codec.record(0, VALUE, b"a"), codec.record(1, VALUE, b"b")]
FIRST, SECOND = RECORDS
PLAIN = FIRST + SECOND
# One record of zeros that fills more than an lz4 block of 64 KiB.
ZEROS = 70_000
LARGE = codec.record(0, bytes(ZEROS), b"a")


@dataclasses.dataclass(frozen=True)
class Case:
    name: str
    batch: bytes
    records: int


def u32(number):
    return struct.pack("<I", number)


def xxh32(data):
    primes = (2654435761, 2246822519, 3266489917, 668265263, 374761393)
    mask = 0xFFFFFFFF

    def mix(value, bits, prime):
        value &= mask
        return ((value << bits | value >> 32 - bits) & mask) * prime & mask

    stripes = len(data) // 16 * 16
    words = stripes + (len(data) - stripes) // 4 * 4
    digest = primes[4]
    if stripes:
        lanes = [primes[0] + primes[1], primes[1], 0, -primes[0]]
        for index, (word,) in enumerate(struct.iter_unpack("<I", data[:stripes])):
            lanes[index % 4] = mix(lanes[index % 4] + word * primes[1], 13, primes[0])
        digest = sum(mix(lane, bits, 1) for lane, bits in zip(lanes, (1, 7, 12, 18), strict=True))

    digest += len(data)
    for (word,) in struct.iter_unpack("<I", data[stripes:words]):
        digest = mix(digest + word * primes[2], 17, primes[3])
    for byte in data[words:]:
        digest = mix(digest + byte * primes[4], 11, primes[0])
    digest &= mask
    for bits, prime in ((15, primes[1]), (13, primes[2])):
        digest = (digest ^ digest >> bits) * prime & mask
    return digest ^ digest >> 16


LZ4_MAGIC = u32(0x184D2204)
END_MARK = u32(0)
# lz4 and zstd share this kind of frame.
SKIPPABLE = u32(0x184D2A50) + u32(4) + b"skip"


def lz4_header(flags=0x60, block_size=0x40, fields=b""):
    descriptor = bytes([flags, block_size]) + fields
    return LZ4_MAGIC + descriptor + bytes([xxh32(descriptor) >> 8 & 255])


def lz4_stored(data):
    return u32(len(data) | 1 << 31) + data


def lz4_sequence(literals, offset=None, length=4):
    """Literals, and a match unless the sequence is the last of its block."""

    def extension(number):
        return b"" if number < 15 else b"\xff" * ((number - 15) // 255) + bytes([(number - 15) % 255])

    token = bytes([min(len(literals), 15) << 4 | min(length - 4, 15)])
    match = b"" if offset is None else struct.pack("<H", offset) + extension(length - 4)
    return token + extension(len(literals)) + literals + match


def lz4_block(*sequences):
    data = b"".join(sequences)
    return u32(len(data)) + data


def lz4_frame(*blocks, **header):
    return lz4_header(**header) + b"".join(blocks) + END_MARK


def lz4_ending_with(literals):
    """A block whose last match is followed by this many literals. The end of SECOND repeats that of FIRST."""
    start = len(PLAIN) - len(VALUE)
    match = lz4_sequence(PLAIN[:start], len(SECOND), len(VALUE) - literals)
    return lz4_block(match, lz4_sequence(PLAIN[len(PLAIN) - literals :]))


def lz4_zeros(count, prefix=b"", match_length=None):
    """A block of `prefix` and `count` zeros that ends with five literals, after a match of `match_length`."""
    if match_length is None:
        return lz4_block(lz4_sequence(prefix + b"\0", 1, count - 6), lz4_sequence(bytes(5)))
    long_match = lz4_sequence(prefix + b"\0", 1, count - 6 - match_length)
    return lz4_block(long_match, lz4_sequence(b"", 1, match_length), lz4_sequence(bytes(5)))


def lz4_cases():
    block = lz4_ending_with(5)
    frame = lz4_frame(block)
    halves = (lz4_stored(FIRST), lz4_stored(SECOND))
    start = len(SECOND) - len(VALUE)
    linked = lz4_block(lz4_sequence(SECOND[:start], len(SECOND), len(VALUE) - 5), lz4_sequence(SECOND[-5:]))
    size = struct.pack("<Q", len(PLAIN))
    checksum = u32(xxh32(block[4:]))
    old_header = frame[:6] + bytes([xxh32(frame[:6]) >> 8 & 255])
    return {
        "one block": frame,
        "a stored block": lz4_frame(lz4_stored(PLAIN)),
        "two blocks": lz4_frame(*halves),
        "linked blocks": lz4_frame(halves[0], linked, flags=0x40),
        "linked blocks, of which there is one": lz4_frame(block, flags=0x40),
        "a link between independent blocks": lz4_frame(halves[0], linked),
        "no end mark": frame[:-4],
        "half an end mark": frame[:-2],
        "no end mark after a block checksum": lz4_header(0x70) + block + checksum,
        "no end mark and no content checksum": lz4_header(0x64) + block,
        "an empty stored block instead of the end mark": frame[:-4] + lz4_stored(b""),
        "a cut block": frame[:-6],
        "only a header": lz4_header(),
        "nothing": b"",
        "the legacy format": u32(0x184C2102) + block,
        "the legacy format with an end mark": u32(0x184C2102) + block + END_MARK,
        "a block without a frame": block[4:],
        "a skippable frame first": SKIPPABLE + frame,
        "a skippable frame last": frame + SKIPPABLE,
        "two frames": lz4_frame(halves[0]) + lz4_frame(halves[1]),
        "an empty frame first": lz4_frame() + frame,
        "an empty frame last": frame + lz4_frame(),
        "the frame twice": frame + frame,
        "a trailing byte": frame + b"x",
        "trailing zeros": frame + bytes(8),
        "a dictionary id": lz4_frame(block, flags=0x61, fields=u32(7)),
        "the dictionary flag without an id": lz4_frame(block, flags=0x61),
        "a content size": lz4_frame(block, flags=0x68, fields=size),
        "a content size that is too small": lz4_frame(block, flags=0x68, fields=struct.pack("<Q", 9)),
        "a content size that is too large": lz4_frame(block, flags=0x68, fields=struct.pack("<Q", 999)),
        "a content size of zero": lz4_frame(block, flags=0x68, fields=bytes(8)),
        **{f"block size code {code}": lz4_frame(block, block_size=code << 4) for code in (0, 3, 5, 6, 7)},
        **{f"version {version}": lz4_frame(block, flags=version << 6 | 0x20) for version in (0, 2, 3)},
        "a reserved flag": lz4_frame(block, flags=0x62),
        "a reserved low bit of the block size": lz4_frame(block, block_size=0x41),
        "a reserved high bit of the block size": lz4_frame(block, block_size=0xC0),
        "the header checksum of Kafka 0.9": old_header + frame[7:],
        "a block checksum": lz4_frame(block + checksum, flags=0x70),
        "a wrong block checksum": lz4_frame(block + u32(1), flags=0x70),
        "a content checksum": lz4_frame(block, flags=0x64) + u32(xxh32(PLAIN)),
        "a wrong content checksum": lz4_frame(block, flags=0x64) + u32(1),
        "a missing content checksum": lz4_frame(block, flags=0x64),
        "every optional field": lz4_frame(block + checksum, flags=0x7C, fields=size) + u32(xxh32(PLAIN)),
        "an empty stored block first": lz4_frame(lz4_stored(b""), block),
        "an empty stored block between": lz4_frame(halves[0], lz4_stored(b""), halves[1]),
        "an empty stored block last": lz4_frame(block, lz4_stored(b"")),
        "an empty stored block before surplus records": lz4_frame(block, lz4_stored(b""), block),
        "an empty compressed block first": lz4_frame(lz4_block(b"\0"), block),
        "an empty compressed block between": lz4_frame(halves[0], lz4_block(b"\0"), halves[1]),
        "an empty compressed block last": lz4_frame(block, lz4_block(b"\0")),
        "an empty compressed block before surplus records": lz4_frame(block, lz4_block(b"\0"), block),
        "an empty compressed block before a damaged one": lz4_frame(
            block, lz4_block(b"\0"), lz4_block(b"\xff")
        ),
        "a damaged block last": lz4_frame(block, lz4_block(b"\xff")),
        **{
            f"{count} literals after the last match": lz4_frame(lz4_ending_with(count)) for count in (0, 1, 4)
        },
        "a match at the end of a block": lz4_frame(lz4_block(lz4_ending_with(0)[4:-1])),
        "a match with offset zero": lz4_frame(
            lz4_block(lz4_sequence(PLAIN[:-9], 0), lz4_sequence(PLAIN[-5:]))
        ),
    }


def large_lz4_cases():
    prefix = LARGE[: -ZEROS - 1]
    full = (64 << 10) - len(prefix)
    rest = lz4_zeros(ZEROS + 1 - full)
    whole = lz4_zeros(ZEROS + 1, prefix)
    return {
        "a full block and another": lz4_frame(lz4_zeros(full, prefix), rest),
        "a full block whose last match starts 12 bytes before its end": lz4_frame(
            lz4_zeros(full, prefix, 7), rest
        ),
        "a full block whose last match starts 11 bytes before its end": lz4_frame(
            lz4_zeros(full, prefix, 6), rest
        ),
        "a block above the block size": lz4_frame(whole),
        "a large block": lz4_frame(whole, block_size=0x50),
    }


def gzip_member(data, flags=0, fields=b""):
    header = b"\x1f\x8b\x08" + bytes([flags]) + bytes(6) + fields
    if flags & 2:
        header += u32(zlib.crc32(header))[:2]
    return header + zlib.compress(data, wbits=-15) + u32(zlib.crc32(data)) + u32(len(data))


def gzip_cases():
    member = gzip_member(PLAIN)
    with_checksum = gzip_member(PLAIN, 2)
    return {
        "one member": member,
        "stored blocks": gzip.compress(PLAIN, 0, mtime=0),
        "every optional field": gzip_member(PLAIN, 0x1F, b"\x04\0ab\0\0name\0comment\0"),
        "a wrong header checksum": with_checksum[:10] + b"xx" + with_checksum[12:],
        "a reserved flag": gzip_member(PLAIN, 0x20),
        "another method": member[:2] + b"\x07" + member[3:],
        "two members": gzip_member(FIRST) + gzip_member(SECOND),
        "an empty member first": gzip_member(b"") + member,
        "an empty member last": member + gzip_member(b""),
        "the member twice": member + member,
        "a trailing byte": member + b"x",
        "trailing zeros": member + bytes(32),
        "a wrong checksum": member[:-8] + u32(1) + member[-4:],
        "a wrong size": member[:-4] + u32(1),
        "no trailer": member[:-8],
        "half a trailer": member[:-4],
        "the zlib format": zlib.compress(PLAIN),
        "raw deflate": zlib.compress(PLAIN, wbits=-15),
        "nothing": b"",
    }


def snappy_literal(data):
    return bytes([60 << 2, len(data) - 1]) + data


def snappy_block(data):
    return codec.uvarint(len(data)) + (snappy_literal(data) if data else b"")


def xerial(*blocks, version=1, compatible=1):
    header = b"\x82SNAPPY\0" + struct.pack(">ii", version, compatible)
    return header + b"".join(struct.pack(">i", len(block)) + block for block in blocks)


def snappy_cases():
    block = snappy_block(PLAIN)
    first = snappy_block(FIRST)
    second = snappy_block(SECOND)
    empty = snappy_block(b"")
    before_copy = codec.uvarint(len(PLAIN)) + snappy_literal(PLAIN[: -len(VALUE)])
    little_endian = 1 << 24
    return {
        "a raw block": block,
        "a copy": before_copy + bytes([len(VALUE) - 1 << 2 | 2]) + struct.pack("<H", len(SECOND)),
        "a copy with a four-byte offset": before_copy + bytes([len(VALUE) - 1 << 2 | 3]) + u32(len(SECOND)),
        "a literal with a four-byte length": block[:1] + bytes([63 << 2]) + u32(len(PLAIN) - 1) + PLAIN,
        "a size of five bytes": bytes([block[0] | 0x80]) + b"\x80\x80\x80\0" + block[1:],
        "a size of six bytes": bytes([block[0] | 0x80]) + b"\x80\x80\x80\x80\0" + block[1:],
        "a size that is too large": bytes([block[0] + 1]) + block[1:],
        "a raw block and a trailing byte": block + b"x",
        "two raw blocks": first + second,
        "xerial": xerial(block),
        "xerial with two blocks": xerial(first, second),
        "xerial with a size of six bytes": xerial(
            bytes([block[0] | 0x80]) + b"\x80\x80\x80\x80\0" + block[1:]
        ),
        **{f"xerial version {it}": xerial(block, version=it) for it in (-1, 0, 2)},
        **{f"xerial compatible with version {it}": xerial(block, compatible=it) for it in (0, 2)},
        "xerial with little-endian versions": xerial(block, version=little_endian, compatible=little_endian),
        "xerial with an empty block first": xerial(empty, block),
        "xerial with an empty block between": xerial(first, empty, second),
        "xerial with an empty block last": xerial(block, empty),
        "xerial with a block of no bytes first": xerial(b"", block),
        "xerial with a block of no bytes last": xerial(block, b""),
        "xerial and a trailing byte": xerial(block) + b"x",
        "xerial and trailing bytes": xerial(block) + b"trailing",
        "xerial with a cut block": xerial(block)[:-1],
        "two xerial streams": xerial(first) + xerial(second),
        "only a xerial header": xerial(),
        "snappy's own framing": b"\xff\x06\0\0sNaPpY\0" + u32(len(block) + 4)[:3] + bytes(4) + block,
        "nothing": b"",
    }


def zstd_block(data, last=True):
    return u32(len(data) << 3 | last)[:3] + data


def zstd_frame(*blocks, flags=0, fields=b"\x58"):
    """The default field declares a window of 2 MiB."""
    return u32(0xFD2FB528) + bytes([flags]) + fields + b"".join(blocks)


def zstd_cases():
    block = zstd_block(PLAIN)
    frame = zstd_frame(block)
    unfinished = zstd_block(PLAIN, last=False)
    # The low half of the XXH64 of PLAIN.
    checksum = bytes.fromhex("d924c8cc")
    return {
        "one block": frame,
        "two blocks": zstd_frame(zstd_block(FIRST, last=False), zstd_block(SECOND)),
        "an empty block first": zstd_frame(zstd_block(b"", last=False), block),
        "an empty block last": zstd_frame(unfinished, zstd_block(b"")),
        "no last block": zstd_frame(unfinished),
        "a cut block": frame[:-1],
        "a content size": zstd_frame(block, flags=0x20, fields=bytes([len(PLAIN)])),
        "a content size that is too small": zstd_frame(block, flags=0x80, fields=b"\x58" + u32(9)),
        "a content size that is too large": zstd_frame(block, flags=0x80, fields=b"\x58" + u32(999)),
        "a content size that is too large, and an empty block last": zstd_frame(
            unfinished, zstd_block(b""), flags=0x80, fields=b"\x58" + u32(999_999)
        ),
        "a checksum": zstd_frame(block, flags=4) + checksum,
        "a wrong checksum": zstd_frame(block, flags=4) + u32(1),
        "a missing checksum": zstd_frame(block, flags=4),
        **{
            f"a window of {it} bits": zstd_frame(block, fields=bytes([it - 10 << 3]))
            for it in (10, 27, 28, 31)
        },
        "a window of 28 bits and a content size": zstd_frame(
            block, flags=0x80, fields=b"\x90" + u32(len(PLAIN))
        ),
        "a dictionary id": zstd_frame(block, flags=1, fields=b"\x58\x07"),
        "a dictionary id of zero": zstd_frame(block, flags=1, fields=b"\x58\0"),
        "a reserved flag": zstd_frame(block, flags=8),
        "an unused flag": zstd_frame(block, flags=0x10),
        "two frames": zstd_frame(zstd_block(FIRST)) + zstd_frame(zstd_block(SECOND)),
        "two frames with content sizes": b"".join(
            zstd_frame(zstd_block(it), flags=0x20, fields=bytes([len(it)])) for it in RECORDS
        ),
        "an empty frame first": zstd_frame(zstd_block(b""), flags=0x20, fields=b"\0") + frame,
        "an empty frame last": frame + zstd_frame(zstd_block(b"")),
        "the frame twice": frame + frame,
        "a skippable frame first": SKIPPABLE + frame,
        "a skippable frame last": frame + SKIPPABLE,
        "a trailing byte": frame + b"x",
        "trailing zeros": frame + bytes(8),
        "no magic number": frame[4:],
        "the format of zstd 0.7": u32(0xFD2FB527)
        + b"\0\x58\x40\0"
        + bytes([len(PLAIN)])
        + PLAIN
        + b"\xc0\0\0",
        "nothing": b"",
    }


def cases():
    tables = [
        ("gzip", GZIP, gzip_cases(), 2),
        ("snappy", SNAPPY, snappy_cases(), 2),
        ("lz4", LZ4, lz4_cases(), 2),
        ("lz4", LZ4, large_lz4_cases(), 1),
        ("zstd", ZSTD, zstd_cases(), 2),
    ]
    return [
        Case(f"{name}: {variant}", codec.batch(records, codec=number, payload=payload), records)
        for name, number, payloads, records in tables
        for variant, payload in payloads.items()
    ]
