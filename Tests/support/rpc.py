"""Makes gRPC calls with messages that are encoded by hand."""

import struct

import grpc
import pytest


def varint(value):
    out = bytearray()
    while value >= 0x80:
        out.append(value & 0x7F | 0x80)
        value >>= 7
    return bytes(out + bytes([value]))


def field(number, payload):
    if isinstance(payload, int):
        return varint(number << 3) + varint(payload)
    return varint(number << 3 | 2) + varint(len(payload)) + payload


def fields(message):
    """The fields of an encoded message as (number, value) pairs: integers, or bytes for length-delimited fields."""
    found, at = [], 0

    def varint():
        nonlocal at
        value, shift = 0, 0
        while True:
            byte = message[at]
            at += 1
            value |= (byte & 0x7F) << shift
            shift += 7
            if byte < 0x80:
                return value

    while at < len(message):
        tag = varint()
        number, kind = tag >> 3, tag & 7
        if kind == 0:
            found.append((number, varint()))
        elif kind == 1:
            found.append((number, struct.unpack_from("<Q", message, at)[0]))
            at += 8
        elif kind == 2:
            length = varint()
            assert at + length <= len(message)
            found.append((number, message[at:at + length]))
            at += length
        elif kind == 5:
            found.append((number, struct.unpack_from("<I", message, at)[0]))
            at += 4
        else:
            raise AssertionError(f"wire type {kind}")
    return found


def dict_of(pairs):
    return {number: value for number, value in pairs}


def unary(channel, path, request=b"", **options):
    return channel.unary_unary(path)(request, timeout=options.pop("timeout", 10), **options)


def refused(call):
    with pytest.raises(grpc.RpcError) as error:
        call()
    return error.value.code(), error.value.details()
