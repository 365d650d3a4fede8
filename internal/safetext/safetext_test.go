package safetext

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
)

const hostile = "a\x1b]0;title\a\r\u009b2J\u202eb\u2066\u2028\x7f 海🌊é\t\n"

func TestWriter_EscapesAcrossWrites(t *testing.T) {
	const want = `a\u001b]0;title\u0007\u000d\u009b2J\u202eb\u2066\u2028\u007f 海🌊é` + "\t\n\ufffd\ufffd.\x1b[K"
	for size := 1; size <= 8; size++ {
		var out strings.Builder
		w := NewWriter(&out)
		for chunk := range slices.Chunk([]byte(hostile+"\x9b\xe2."), size) {
			if n, err := w.Write(chunk); n != len(chunk) || err != nil {
				t.Fatal(n, err)
			}
		}
		Control(w, "\x1b[K")
		if out.String() != want {
			t.Errorf("writes of %d bytes: %q", size, out.String())
		}
	}
}

func TestEscape_PreservesJSONValue(t *testing.T) {
	want := hostile + "\\\u202e"
	encoded, _ := json.Marshal(want)
	var got string
	if err := json.Unmarshal([]byte(Escape(string(encoded))), &got); err != nil || got != want {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestCSVWriter_KeepsTextFromBeingEvaluated(t *testing.T) {
	for text, want := range map[string]string{
		"acme": "acme", "": "", "海": "海", "marketing": "marketing", "wan-2.2": "wan-2.2", "a,b": `"a,b"`,
		"=1+1": "'=1+1", "+A1": "'+A1", "-A1/2": "'-A1/2", "@SUM(A1)": "'@SUM(A1)", "＝1": "'＝1", "\t=1": "' =1",
		"007": "'007", "1e5": "'1e5", "3/4": "'3/4", "SEPT2": "'SEPT2", "true": "'true",
		"a;=1": "a;'=1", "a\n=1": "a =1", "a\r=1": `a\u000d=1`,
	} {
		var out strings.Builder
		w := NewCSVWriter(&out, "name", "n")
		if w.Write(Text(text), Value("-1.5")) != nil || w.Flush() != nil || out.String() != "name,n\n"+want+",-1.5\n" {
			t.Errorf("%q is written as %q", text, out.String())
		}
		if want == "'"+text && Unquote(want) != text {
			t.Errorf("%q is read back as %q", text, Unquote(want))
		}
	}
}
