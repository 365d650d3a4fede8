package config

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/video"
)

// loadModel loads a minimal model with 8 steps, plus the given lines, which start at line 3 of user.hcl.
func loadModel(t *testing.T, lines string) (*Agent, error) {
	return LoadDevAgent(devFiles(t, videosBlock(strings.Replace(modelBlock("m"), "\n", "\n"+lines+"\n", 1)))...)
}

// inputHCL returns an input block. Its attributes are separated by semicolons.
func inputHCL(name, attributes string) string {
	return fmt.Sprintf("input %q {\n%s\n}\n", name, strings.ReplaceAll(attributes, ";", "\n"))
}

func TestVideoInput_Errors(t *testing.T) {
	var images string
	for i := range 8 {
		images += inputHCL(fmt.Sprint("a", i), `type = "image"`)
	}
	for _, c := range []struct {
		lines string
		line  int
		want  string
	}{
		{`frame_counts = "8k+1"`, 3, `such as "8n+1"`},
		{"requires_image = true\ntakes_image = false", 4, "remove takes_image"},
		{inputHCL("a", `type = "float"`), 4, `must be one of "number"`},
		{inputHCL("A", `type = "text"`), 3, "lowercase"},
		{inputHCL("duration", `type = "text"`), 3, "built-in request field"},
		{inputHCL("frames", `type = "integer"`), 3, "reserved"},
		{inputHCL("a", `type = "image";param = "image"`), 5, "reserved"},
		{inputHCL("a", `type = "text"`) + inputHCL("a", `type = "text"`), 6, "already declared"},
		{inputHCL("a", `type = "text"`) + inputHCL("b", `type = "text";param = "a"`), 8, "already sets the param"},
		{"params = { a = 1 }\n" + inputHCL("a", `type = "number"`), 4, "move that value to default"},
		{images, 24, "7 may be images"},
		{inputHCL("a", `type = "text";min = 1`), 5, "does not apply"},
		{inputHCL("a", `type = "choice"`), 4, "requires choices"},
		{inputHCL("a", `type = "choice";choices = ["x", "x"]`), 5, "twice"},
		{inputHCL("a", `type = "integer";min = 0.5`), 5, "whole number"},
		{inputHCL("a", `type = "number";min = 2;max = 1`), 5, "exceeds max"},
		{inputHCL("a", `type = "number";max = 1;default = 2`), 6, "the default must be at most 1"},
		{inputHCL("a", `type = "text";required = true;default = "x"`), 6, "cannot have a default"},
		{inputHCL("a", `type = "number";param = "steps"`), 4, `requires type "integer"`},
		{inputHCL("a", `type = "integer";param = "steps";default = 9`), 6, "the model's steps, 8"},
		{inputHCL("a", `type = "integer";param = "steps";min = 9`), 3, "between 9 and 10000"},
		{inputHCL("a", `type = "number";work = "proportional";default = 1`), 5, "positive min"},
		{inputHCL("a", `type = "boolean";work = { yes = 2 }`), 5, "among true, false"},
	} {
		_, err := loadModel(t, c.lines)
		if err == nil || !strings.Contains(err.Error(), fmt.Sprintf("user.hcl:%d:", c.line)) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s\ngives %v\nwant %q in line %d", c.lines, err, c.want, c.line)
		}
	}
}

func TestVideoInput_Reload(t *testing.T) {
	running, err := loadModel(t, inputHCL("a", `type = "number";max = 1`))
	if err != nil {
		t.Fatal(err)
	}
	for limit, want := range map[string][]string{"1": nil, "2": {"videos.model"}} {
		loaded, err := loadModel(t, inputHCL("a", `type = "number";max = `+limit))
		if err != nil {
			t.Fatal(err)
		}
		if got, err := PlanReload(running, loaded); err != nil || !slices.Equal(got.Applied, want) {
			t.Errorf("max = %s applies %v, %v", limit, got.Applied, err)
		}
	}
}

func TestDevVideos_InputsLeaveOrdinaryRequestsUnchanged(t *testing.T) {
	a, err := LoadAgent(devFiles(t)...)
	if err != nil {
		t.Fatal(err)
	}
	declared, plain := a.Videos.Catalog, a.Videos.Catalog
	plain.Models = slices.Clone(plain.Models)
	plain.Models[0].Inputs = nil
	plain.Models[0].FrameRates = nil
	got, gotErr := declared.Plan(&video.Request{Prompt: "a ball"})
	want, wantErr := plain.Plan(&video.Request{Prompt: "a ball"})
	if gotErr != nil || wantErr != nil || !reflect.DeepEqual(got.Gang, want.Gang) || got.Cost != want.Cost || got.Frames != 40 {
		t.Errorf("got %+v, %v; want %+v, %v", got, gotErr, want, wantErr)
	}
}
