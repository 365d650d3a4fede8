package gang

import (
	"errors"
	"slices"
	"testing"
)

func TestWindow_DecodeAndValidate(t *testing.T) {
	valid := Window{Version: 1, Name: "night", From: 1000, Until: 2000, Level: "leaf", Domain: "l0"}
	if w, err := DecodeWindow("maintenance/night", Encode(&valid)); err != nil || w.Domain != "l0" {
		t.Errorf("DecodeWindow() = %+v, %v; want the encoded window", w, err)
	}
	if _, err := DecodeWindow("maintenance/day", Encode(&valid)); err == nil {
		t.Error("DecodeWindow accepted a record under a different window's key")
	}
	for what, invalidate := range map[string]func(*Window){
		"invalid name":            func(w *Window) { w.Name = "Night!" },
		"no start":                func(w *Window) { w.From = 0 },
		"end equal to start":      func(w *Window) { w.Until = w.From },
		"domain without a level":  func(w *Window) { w.Level = "" },
		"both nodes and a domain": func(w *Window) { w.Nodes = []string{"n"} },
		"too many nodes": func(w *Window) {
			w.Level = ""
			w.Domain = ""
			w.Nodes = slices.Repeat([]string{"n"}, MaxWindowNodes+1)
		},
	} {
		w := valid
		invalidate(&w)
		refused := new(RefusedError)
		if err := w.Validate(); !errors.As(err, &refused) {
			t.Errorf("%s: Validate() = %v, want a RefusedError", what, err)
		}
	}
}
