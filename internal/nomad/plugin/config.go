package plugin

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/vmihailenco/msgpack/v5"
	"github.com/vmihailenco/msgpack/v5/msgpcode"
)

const (
	maxConfigBytes = 4 << 20
	maxConfigDepth = 32
)

// Config is a configuration as Nomad sends it: the operator's HCL, decoded with the plugin's schema and encoded as MessagePack.
type Config []byte

// Decode fills the struct that into points to. It matches fields by their codec tag (`codec:"name"`), and ignores
// fields without one. Absent and null values leave a field unchanged, so callers can set defaults first.
//
// Numbers may have any width, or be strings if HCL's precision requires it. Their fields must be signed integers. An
// unknown name, a value of the wrong type and a number out of range are errors that name the field.
func (c Config) Decode(into any) error {
	if len(c) == 0 {
		return nil
	}
	if len(c) > maxConfigBytes {
		return fmt.Errorf("decode configuration: it has %d bytes; the limit is %d", len(c), maxConfigBytes)
	}
	source := bytes.NewReader(c)
	reader := configReader{source: source, decoder: msgpack.NewDecoder(source)}
	value, err := reader.value(0)
	if err != nil {
		return fmt.Errorf("decode configuration as MessagePack: %w", err)
	}
	if source.Len() > 0 {
		return fmt.Errorf("decode configuration as MessagePack: %d bytes follow the value", source.Len())
	}
	return assignConfig(into, value)
}

// configReader reads MessagePack values from source. The decoder does not buffer, so source.Len is the number of unread bytes.
type configReader struct {
	source  *bytes.Reader
	decoder *msgpack.Decoder
}

// value reads one value as nil, bool, int64, uint64, float64, string, []any or map[string]any. It treats
// MessagePack's string and binary types alike, because Nomad's two encoders use different ones for strings.
func (r configReader) value(depth int) (any, error) {
	if depth > maxConfigDepth {
		return nil, fmt.Errorf("values are nested more than %d deep", maxConfigDepth)
	}
	code, err := r.decoder.PeekCode()
	if err != nil {
		return nil, unexpectedEOF(err)
	}
	switch {
	case msgpcode.IsFixedMap(code), code == msgpcode.Map16, code == msgpcode.Map32:
		return r.mapValue(depth)
	case msgpcode.IsFixedArray(code), code == msgpcode.Array16, code == msgpcode.Array32:
		return r.list(depth)
	case msgpcode.IsString(code), msgpcode.IsBin(code):
		return r.text()
	case msgpcode.IsExt(code):
		return nil, errors.New("unsupported MessagePack extension value")
	}
	value, err := r.decoder.DecodeInterfaceLoose()
	return value, unexpectedEOF(err)
}

// text reads a string. It checks the declared length against the remaining input before it allocates.
func (r configReader) text() (any, error) {
	length, err := r.decoder.DecodeBytesLen()
	if err != nil {
		return nil, unexpectedEOF(err)
	}
	if length > r.source.Len() {
		return nil, io.ErrUnexpectedEOF
	}
	text := make([]byte, length)
	err = r.decoder.ReadFull(text)
	return string(text), unexpectedEOF(err)
}

func (r configReader) mapValue(depth int) (any, error) {
	length, err := r.decoder.DecodeMapLen()
	if err != nil {
		return nil, unexpectedEOF(err)
	}
	values := make(map[string]any)
	for range length {
		key, err := r.value(depth + 1)
		if err != nil {
			return nil, err
		}
		name, ok := key.(string)
		if !ok {
			return nil, fmt.Errorf("map key %v is not a string", key)
		}
		values[name], err = r.value(depth + 1)
		if err != nil {
			return nil, err
		}
	}
	return values, nil
}

func (r configReader) list(depth int) (any, error) {
	length, err := r.decoder.DecodeArrayLen()
	if err != nil {
		return nil, unexpectedEOF(err)
	}
	values := []any{}
	for range length {
		value, err := r.value(depth + 1)
		if err != nil {
			return nil, err
		}
		values = append(values, value)
	}
	return values, nil
}

// unexpectedEOF converts io.EOF to io.ErrUnexpectedEOF, for input that ends inside a value.
func unexpectedEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}
