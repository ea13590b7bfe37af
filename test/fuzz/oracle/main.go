// The oracle for the fuzz tests: Go's own protobuf and JSON parsers, in the versions that etcd 3.7.5 links.
//
// It reads requests from stdin and writes one response for each to stdout. Lengths are little-endian.
//
// - request: u32 length of the rest, u8 operation, u8 length of the name, name, data
// - response: u32 length of the rest, u8 1 (accepted) or 0 (rejected), data or error text
//
// Operation 'p' parses data as the named message and returns Go's encoding of it, without unknown fields. 'j' decodes
// JSON as etcd's gateway decodes a request body, and returns the message. 'e' encodes a message as JSON, as the gateway
// does. 'u' parses a member's URL, and returns its text, its host or socket path, and its port.
package main

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"

	_ "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/client/pkg/v3/types"
	_ "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

func main() {
	in, out := bufio.NewReaderSize(os.Stdin, 1<<20), bufio.NewWriterSize(os.Stdout, 1<<20)
	for {
		var head [4]byte
		if _, err := io.ReadFull(in, head[:]); err != nil {
			return
		}
		request := make([]byte, binary.LittleEndian.Uint32(head[:]))
		if _, err := io.ReadFull(in, request); err != nil {
			panic(err)
		}
		nameEnd := 2 + int(request[1])
		response, err := evaluate(request[0], string(request[2:nameEnd]), request[nameEnd:])
		verdict := byte(1)
		if err != nil {
			verdict, response = 0, []byte(err.Error())
		}
		binary.LittleEndian.PutUint32(head[:], uint32(len(response)+1))
		out.Write(head[:])
		out.WriteByte(verdict)
		out.Write(response)
		if in.Buffered() == 0 {
			out.Flush()
		}
	}
}

func describeURL(text string) ([]byte, error) {
	urls, err := types.NewURLs([]string{text})
	if err != nil {
		return nil, err
	}
	url := &urls[0]
	if strings.HasPrefix(url.Scheme, "unix") {
		return fmt.Appendf(nil, "%s %s 0", url, url.Opaque+url.Host+url.Path), nil
	}
	port, _ := strconv.Atoi(url.Port())
	return fmt.Appendf(nil, "%s %s %d", url, url.Hostname(), port), nil
}

func evaluate(operation byte, name string, data []byte) ([]byte, error) {
	if operation == 'u' {
		return describeURL(string(data))
	}
	kind, err := protoregistry.GlobalTypes.FindMessageByName(protoreflect.FullName(name))
	if err != nil {
		panic(err)
	}
	message := kind.New().Interface()
	switch operation {
	case 'p':
		if err := (proto.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(data, message); err != nil {
			return nil, err
		}
		return proto.MarshalOptions{Deterministic: true}.Marshal(message)
	case 'j':
		var value json.RawMessage
		if err := json.NewDecoder(bytes.NewReader(data)).Decode(&value); err != nil {
			if errors.Is(err, io.EOF) {
				return nil, nil
			}
			return nil, err
		}
		if err := (protojson.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(value, message); err != nil {
			return nil, err
		}
		return proto.MarshalOptions{Deterministic: true}.Marshal(message)
	case 'e':
		if err := proto.Unmarshal(data, message); err != nil {
			return nil, err
		}
		return protojson.MarshalOptions{UseProtoNames: true}.Marshal(message)
	}
	panic("unknown operation")
}
