package allreduce

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"math"
)

// kind is the type of a frame. On the wire, a frame is its kind (1 byte), its sequence number (4 bytes) and its
// length (4 bytes), all big-endian, followed by the payload.
type kind byte

const (
	kindHello  kind = 1 + iota // starts the handshake; the payload is a hello in JSON
	kindAccept                 // rank 0 accepts the hello
	kindRefuse                 // rank 0 refuses the hello; the payload is the reason
	kindData                   // a rank's block, or rank 0's response
	kindLost                   // the group is aborted; the payload is the reason
	kindBye                    // the sender leaves cleanly
)

const (
	headerSize = 9

	// maxPayloadBytes limits a block. The largest blocks are one rank's video frames, gathered at the end of a run.
	maxPayloadBytes = 256 << 20

	// maxHelloBytes limits the payloads that are read before the peer is identified.
	maxHelloBytes = 4 << 10
)

// frame is one message on a connection. It is unrelated to the frames of a video.
type frame struct {
	kind      kind
	operation uint32
	payload   []byte
}

func writeFrame(w io.Writer, f frame) error {
	if len(f.payload) > maxPayloadBytes {
		return fmt.Errorf("a block of %d bytes is larger than %d", len(f.payload), maxPayloadBytes)
	}
	buf := make([]byte, headerSize, headerSize+len(f.payload))
	buf[0] = byte(f.kind)
	binary.BigEndian.PutUint32(buf[1:], f.operation)
	binary.BigEndian.PutUint32(buf[5:], uint32(len(f.payload)))
	_, err := w.Write(append(buf, f.payload...))
	return err
}

func readFrame(r io.Reader, limit uint32) (frame, error) {
	var header [headerSize]byte
	if _, err := io.ReadFull(r, header[:]); err != nil {
		return frame{}, err
	}
	f := frame{kind: kind(header[0]), operation: binary.BigEndian.Uint32(header[1:])}
	n := binary.BigEndian.Uint32(header[5:])
	if n > limit || f.kind < kindHello || f.kind > kindBye {
		return frame{}, fmt.Errorf("invalid frame: kind %d, %d bytes", f.kind, n)
	}
	f.payload = make([]byte, n)
	_, err := io.ReadFull(r, f.payload)
	return f, err
}

// hello identifies a rank in the handshake.
type hello struct {
	Gang    string `json:"gang"`
	Attempt int    `json:"attempt"`
	Rank    int    `json:"rank"`
	World   int    `json:"world"`
	Model   string `json:"model"`
}

func encodeHello(h hello) ([]byte, error) { return json.Marshal(h) }

func decodeHello(f frame) (hello, error) {
	var h hello
	if f.kind != kindHello {
		return h, fmt.Errorf("the first frame is of kind %d, want a hello", f.kind)
	}
	err := json.Unmarshal(f.payload, &h)
	return h, err
}

func appendVector(out []byte, v []float64) []byte {
	for _, x := range v {
		out = binary.BigEndian.AppendUint64(out, math.Float64bits(x))
	}
	return out
}

func decodeVector(data []byte) []float64 {
	v := make([]float64, len(data)/8)
	for i := range v {
		v[i] = math.Float64frombits(binary.BigEndian.Uint64(data[8*i:]))
	}
	return v
}
