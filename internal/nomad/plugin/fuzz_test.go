package plugin_test

import (
	"reflect"
	"strings"
	"testing"

	"github.com/vmihailenco/msgpack/v5"

	"github.com/gangd/gangd/internal/nomad/plugin"
	"github.com/gangd/gangd/internal/nomad/plugin/plugintest"
)

// A decoded configuration survives a round trip, and invalid input yields a readable error.
func FuzzConfig(f *testing.F) {
	f.Add([]byte(plugintest.Config(f, settingsSchema, `
		command = "render"
		args    = ["-v", "ä"]
		small   = 127
		debug   = true
		labels { team = "video" }
		limits = { name = "soft" }
		ranks  = [{ name = "zero", env = { RANK = "0" } }, { name = "one", env = null }]
		named  = { x = { name = "ex" } }
	`)))
	f.Add([]byte("\x82\xa7command\xc4\x02\x00\xff\xa4free\x92\xcb\x40\x1c\x00\x00\x00\x00\x00\x00\x81\xa1a\xc0"))
	f.Fuzz(func(t *testing.T, text []byte) {
		var got settings
		if err := plugin.Config(text).Decode(&got); err != nil {
			if !strings.Contains(err.Error(), "configuration") || len(err.Error()) > 1<<10+6*len(text) {
				t.Errorf("the error of %d bytes is too long, or does not mention the configuration: %.200v", len(err.Error()), err)
			}
			return
		}
		var back settings
		if err := plugin.Config(reencode(t, got)).Decode(&back); err != nil || !equalSettings(got, back) {
			t.Errorf("%+v is %+v after a round trip (error %v)", got, back, err)
		}
	})
}

// reencode encodes a configuration with a different MessagePack encoder.
func reencode(t *testing.T, s settings) []byte {
	values := make(map[string]any)
	for _, field := range reflect.VisibleFields(reflect.TypeFor[settings]()) {
		if name := field.Tag.Get("codec"); name != "" {
			values[name] = plainValue(reflect.ValueOf(s).FieldByIndex(field.Index))
		}
	}
	text, err := msgpack.Marshal(values)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

// plainValue converts v to maps, slices and scalars.
func plainValue(v reflect.Value) any {
	switch v.Kind() {
	case reflect.Struct:
		out := make(map[string]any)
		for i := range v.NumField() {
			out[v.Type().Field(i).Tag.Get("codec")] = plainValue(v.Field(i))
		}
		return out
	case reflect.Map:
		if v.IsNil() {
			return nil
		}
		out := make(map[string]any)
		for _, key := range v.MapKeys() {
			out[key.String()] = plainValue(v.MapIndex(key))
		}
		return out
	case reflect.Slice:
		if v.IsNil() {
			return v.Interface()
		}
		out := make([]any, v.Len())
		for i := range out {
			out[i] = plainValue(v.Index(i))
		}
		return out
	}
	return v.Interface()
}

// equalSettings is reflect.DeepEqual, except that it ignores Free, whose types depend on the encoder.
func equalSettings(a, b settings) bool {
	a.Free = nil
	b.Free = nil
	return reflect.DeepEqual(a, b)
}
