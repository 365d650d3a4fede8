package decode

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/big"
	"slices"
)

// MaxNesting limits the depth of a value.
const MaxNesting = 100

// Object encodes an object as JSON.
var Object = Then(ofType[map[string]any](`must be an object, such as { prompt = "a red ball" }`),
	func(object map[string]any) (json.RawMessage, error) { return JSON(object) })

// Struct decodes a value by the JSON field names of T. Its error quotes nothing, because the value may be secret.
func Struct[T any](example string) Func[T] {
	return Then(JSON, func(encoded json.RawMessage) (result T, err error) {
		decoder := json.NewDecoder(bytes.NewReader(encoded))
		decoder.DisallowUnknownFields()
		if decoder.Decode(&result) != nil {
			err = fmt.Errorf("must have the form %s", example)
		}
		return result, err
	})
}

// JSON encodes any value. It does not escape <, > and &, because people read prompts.
func JSON(v any) (json.RawMessage, error) {
	v, err := encodable(v, 0)
	if err != nil {
		return nil, err
	}
	var b bytes.Buffer
	encoder := json.NewEncoder(&b)
	encoder.SetEscapeHTML(false)
	err = encoder.Encode(v)
	return bytes.TrimSpace(b.Bytes()), err
}

// encodable returns a copy with numbers that encoding/json accepts. Integers keep all their digits, as a seed must.
func encodable(v any, depth int) (_ any, err error) {
	if depth > MaxNesting {
		return nil, fmt.Errorf("is nested deeper than %d", MaxNesting)
	}
	switch v := v.(type) {
	case *big.Float:
		if v.IsInf() || v.MantExp(nil) > 1024 {
			return nil, errors.New("contains a number too large for JSON")
		}
		if !v.IsInt() {
			return Float(v)
		}
		n, _ := v.Int(nil)
		return n, nil
	case []any:
		list := make([]any, len(v))
		for i := 0; i < len(v) && err == nil; i++ {
			list[i], err = encodable(v[i], depth+1)
		}
		return list, err
	case map[string]any:
		object := make(map[string]any, len(v))
		for _, key := range slices.Sorted(maps.Keys(v)) {
			object[key], err = encodable(v[key], depth+1)
			if err != nil {
				return nil, err
			}
		}
		return object, nil
	}
	return v, nil
}
