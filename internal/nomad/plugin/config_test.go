package plugin_test

import (
	"reflect"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/gangd/gangd/internal/nomad/plugin"
	"github.com/gangd/gangd/internal/nomad/plugin/plugintest"
	"github.com/gangd/gangd/internal/nomad/plugin/schema"
)

type rank struct {
	Name string            `codec:"name"`
	Env  map[string]string `codec:"env"`
}

type settings struct {
	Command string            `codec:"command"`
	Args    []string          `codec:"args"`
	Count   int               `codec:"count"`
	Small   int8              `codec:"small"`
	Debug   bool              `codec:"debug"`
	Labels  map[string]string `codec:"labels"`
	Limits  rank              `codec:"limits"`
	Ranks   []rank            `codec:"ranks"`
	Named   map[string]rank   `codec:"named"`
	Free    any               `codec:"free"`
	Runtime string
}

var settingsSchema = schema.Object(schema.Fields{
	"command": schema.Attr("command", schema.String, true),
	"args":    schema.Attr("args", "list(string)", false),
	"count":   schema.Default(schema.Attr("count", schema.Number, false), schema.Literal("8")),
	"small":   schema.Attr("small", schema.Number, false),
	"debug":   schema.Attr("debug", schema.Bool, false),
	"labels":  schema.BlockAttrs("labels", schema.String, false),
	"limits":  schema.Attr("limits", "object({name=string})", false),
	"ranks":   schema.Attr("ranks", "list(object({name=string, env=map(string)}))", false),
	"named":   schema.Attr("named", "map(object({name=string}))", false),
})

func TestDecode_ConfigEncodedByNomad(t *testing.T) {
	config := plugintest.Config(t, settingsSchema, `
		command = "render"
		args    = ["-v", "ä"]
		small   = 127
		debug   = true
		labels { team = "video" }
		limits = { name = "soft" }
		ranks  = [{ name = "zero", env = { RANK = "0" } }, { name = "one", env = null }]
		named  = { x = { name = "ex" } }
	`)
	var got settings
	if err := config.Decode(&got); err != nil {
		t.Fatal(err)
	}
	want := settings{
		Command: "render", Args: []string{"-v", "ä"}, Count: 8, Small: 127, Debug: true,
		Labels: map[string]string{"team": "video"}, Limits: rank{Name: "soft"},
		Ranks: []rank{{Name: "zero", Env: map[string]string{"RANK": "0"}}, {Name: "one"}},
		Named: map[string]rank{"x": {Name: "ex"}},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("decoded\n%+v, want\n%+v", got, want)
	}
}

func TestDecode_KeepsDefaults(t *testing.T) {
	for name, config := range map[string]plugin.Config{
		"no configuration":  nil,
		"null":              plugin.Config("\xc0"),
		"nothing but nulls": plugintest.Config(t, schema.Object(schema.Fields{"count": schema.Attr("count", "number", false)}), ""),
	} {
		got := settings{Count: 2, Runtime: "kept"}
		if err := config.Decode(&got); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if want := (settings{Count: 2, Runtime: "kept"}); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: decoded %+v, want the defaults", name, got)
		}
	}
}

// Nomad has two encoders. The older one writes strings as raw bytes, and numbers in the width of their Go type. Every
// form must decode to the same value.
func TestDecode_AcceptsEveryEncoding(t *testing.T) {
	for _, test := range []struct {
		name, bytes string
		want        settings
	}{
		{"fixed text", "\x81\xa7command\xa2go", settings{Command: "go"}},
		{"text with 8-bit length", "\x81\xa7command\xd9\x02go", settings{Command: "go"}},
		{"raw with 16-bit length", "\x81\xda\x00\x07command\xda\x00\x02go", settings{Command: "go"}},
		{"binary text and name", "\x81\xc4\x07command\xc4\x02go", settings{Command: "go"}},
		{"map with 16-bit length", "\xde\x00\x01\xa7command\xa2go", settings{Command: "go"}},
		{"list with 32-bit length", "\x81\xa4args\xdd\x00\x00\x00\x01\xa1x", settings{Args: []string{"x"}}},
		{"8-bit number", "\x81\xa5count\x07", settings{Count: 7}},
		{"negative number", "\x81\xa5count\xf9", settings{Count: -7}},
		{"64-bit number", "\x81\xa5count\xd3\x00\x00\x00\x00\x00\x00\x00\x07", settings{Count: 7}},
		{"64-bit unsigned", "\x81\xa5count\xcf\x00\x00\x00\x00\x00\x00\x00\x07", settings{Count: 7}},
		{"whole number as double", "\x81\xa5count\xcb\x40\x1c\x00\x00\x00\x00\x00\x00", settings{Count: 7}},
		{"number as text", "\x81\xa5count\xa17", settings{Count: 7}},
		{"32-bit double", "\x81\xa5count\xca\x40\x00\x00\x00", settings{Count: 2}},
		{"field of type any", "\x81\xa4free\x92\x01\xc0", settings{Free: []any{int64(1), nil}}},
	} {
		var got settings
		if err := plugin.Config(test.bytes).Decode(&got); err != nil {
			t.Errorf("%s: %v", test.name, err)
		} else if !reflect.DeepEqual(got, test.want) {
			t.Errorf("%s: decoded %+v, want %+v", test.name, got, test.want)
		}
	}
}

func TestDecode_ErrorNamesTheField(t *testing.T) {
	for _, test := range []struct{ name, bytes, want string }{
		{"unknown field", "\x81\xa5cuont\x07", "configuration: cuont: unknown field; valid fields: args, command, count"},
		{"text for a number", "\x81\xa5count\xa4many", `configuration: count: expected a whole number`},
		{"fraction", "\x81\xa5count\xcb\x3f\xe0\x00\x00\x00\x00\x00\x00", "configuration: count: expected a whole number"},
		{"too large", "\x81\xa5small\xcd\x01\x00", "configuration: small: 256 is out of the range of int8"},
		{"number for a text", "\x81\xa7command\x07", "configuration: command: expected a string"},
		{"text for a bool", "\x81\xa5debug\xa3yes", `configuration: debug: expected true or false`},
		{"text for a list", "\x81\xa4args\xa1x", `configuration: args: expected a list`},
		{"list for a map", "\x81\xa6labels\x90", "configuration: labels: expected a map"},
		{"list for a block", "\x81\xa6limits\x90", "configuration: limits: expected a block or an object"},
		{"in a list and a map", "\x81\xa5ranks\x92\x80\x81\xa3env\x81\xa1A\x01", `configuration: ranks[1].env["A"]: expected a string`},
		{"not a map", "\x07", "configuration: expected a block or an object"},
		{"unknown value", "\x81\xa5count\xd4\x00\x00", "extension value"},
		{"number as name", "\x81\x07\x07", "key 7"},
		{"truncated string", "\x81\xa5coun", "unexpected EOF"},
		{"truncated list", "\x81\xa4args\x92\xa1x", "unexpected EOF"},
		{"declared length exceeds the input", "\x81\xc6\xff\xff\xff\xff", "unexpected EOF"},
		{"declared map size exceeds the input", "\xdf\xff\xff\xff\xff", "unexpected EOF"},
		{"trailing bytes", "\x80\x80", "1 bytes follow"},
		{"nested too deeply", strings.Repeat("\x91", 1<<20), "nested more than 32 deep"},
	} {
		var got settings
		err := plugin.Config(test.bytes).Decode(&got)
		if err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s: %v, want %q", test.name, err, test.want)
		}
	}
	if err := (plugin.Config("\x80")).Decode(settings{}); err == nil {
		t.Error("Decode accepted a struct, want an error because it is not a pointer")
	}
}

// Arbitrary bytes must not crash the plugin.
func TestDecode_ArbitraryBytesDoNotPanic(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		config := plugin.Config(rapid.SliceOfN(rapid.Byte(), 0, 64).Draw(t, "config"))
		var got settings
		_ = config.Decode(&got)
	})
}
