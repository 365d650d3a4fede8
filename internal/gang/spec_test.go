package gang

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"
)

func validSpec() Spec {
	return Spec{Name: "sea", Template: "ddim", Tenant: "default", Tier: "production", GPUs: 16, GPUsPerNode: 8}
}

func TestValidate(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(*Spec)
		// errors maps each invalid field to a part of its error message.
		errors map[string]string
	}{
		{"a plain gang", func(*Spec) {}, nil},
		{"gpus_per_node is left to the cluster", func(s *Spec) {
			s.GPUs = 7
			s.GPUsPerNode = 0
		}, nil},
		{"everything is set", func(s *Spec) {
			s.GPU = "H100-80GB"
			s.GPUMemoryMiB = 61440
			s.Estimate = time.Minute
			s.MaxRun = time.Hour
			s.InfraRetries = MaxRetries
			s.Reuse = ReuseTenant
			s.Params = json.RawMessage(`{"prompt":"a blue sea"}`)
		}, nil},
		{"model, topology, elastic sizes and checkpoint are set", func(s *Spec) {
			s.Model = "wan-2.2"
			s.Pinned = true
			s.Topology.Segment = 2
			s.Elastic = []Size{{2, 9 * time.Minute}, {8, 5 * time.Minute}, {16, time.Minute}}
			s.Checkpoint = &Checkpoint{Every: time.Minute, Cost: time.Second, Restore: time.Second}
		}, nil},
		{"the largest gang", func(s *Spec) { s.GPUs = MaxGPUs }, nil},
		{"the longest name", func(s *Spec) { s.Name = strings.Repeat("a", MaxNameLen) }, nil},
		{"an image input", func(s *Spec) { s.Inputs = imageInputs("image") }, nil},
		{"the largest params", func(s *Spec) { s.Params = jsonObjectOfSize(MaxParamsSize) }, nil},

		{"no name", func(s *Spec) { s.Name = "" }, map[string]string{"name": `""`}},
		{"a name too long", func(s *Spec) { s.Name = strings.Repeat("a", MaxNameLen+1) }, map[string]string{"name": "up to 40"}},
		{"a name in capitals", func(s *Spec) { s.Name = "Sea" }, map[string]string{"name": `"Sea"`}},
		{"a name with a path", func(s *Spec) { s.Name = "a/../b" }, map[string]string{"name": `"a/../b"`}},
		{"a name that begins with a dash", func(s *Spec) { s.Name = "-a" }, map[string]string{"name": "'-'"}},
		{"a name that ends with a dash", func(s *Spec) { s.Name = "a-" }, map[string]string{"name": "'-'"}},
		{"a name with a line break", func(s *Spec) { s.Name = "a\n" }, map[string]string{"name": `"a\n"`}},
		{"no template", func(s *Spec) { s.Template = "" }, map[string]string{"template": "required"}},
		{"a template too long", func(s *Spec) { s.Template = strings.Repeat("a", MaxLabelLen+1) }, map[string]string{"template": "up to 63"}},
		{"a tenant with a space", func(s *Spec) { s.Tenant = "a b" }, map[string]string{"tenant": `"a b"`}},
		{"a tier with a line break", func(s *Spec) { s.Tier = "a\n" }, map[string]string{"tier": `"a\n"`}},
		{"no GPUs", func(s *Spec) { s.GPUs = 0 }, map[string]string{"gpus": "0 is not between 1 and 1024"}},
		{"too many GPUs", func(s *Spec) { s.GPUs = 2 * MaxGPUs }, map[string]string{"gpus": "2048"}},
		{"GPUs that do not divide", func(s *Spec) { s.GPUs = 12 }, map[string]string{"gpus": "gpus_per_node = 8"}},
		{"fewer GPUs than on one node", func(s *Spec) { s.GPUs = 4 }, map[string]string{"gpus": "gpus_per_node"}},
		{"negative gpus_per_node", func(s *Spec) { s.GPUsPerNode = -8 }, map[string]string{"gpus_per_node": "-8 is negative"}},
		{"negative memory", func(s *Spec) { s.GPUMemoryMiB = -1 }, map[string]string{"gpu_memory": "negative"}},
		{"a negative estimate", func(s *Spec) { s.Estimate = -time.Second }, map[string]string{"estimate": "-1s"}},
		{"an estimate of centuries", func(s *Spec) { s.Estimate = 100 * 366 * 24 * time.Hour }, map[string]string{"estimate": "3650 days"}},
		{"a negative max_run", func(s *Spec) { s.MaxRun = -time.Second }, map[string]string{"max_run": "-1s"}},
		{"negative retries", func(s *Spec) { s.InfraRetries = -1 }, map[string]string{"infra_retries": "-1"}},
		{"too many retries", func(s *Spec) { s.InfraRetries = MaxRetries + 1 }, map[string]string{"infra_retries": "101"}},
		{"an unknown reuse", func(s *Spec) { s.Reuse = "sometimes" }, map[string]string{"reuse": `"sometimes"`}},
		{"params that are a list", func(s *Spec) { s.Params = json.RawMessage(`[1]`) }, map[string]string{"params": "JSON object"}},
		{"params that are null", func(s *Spec) { s.Params = json.RawMessage(`null`) }, map[string]string{"params": "JSON object"}},
		{"params that are malformed JSON", func(s *Spec) { s.Params = json.RawMessage(`{"a":`) }, map[string]string{"params": "JSON object"}},
		{"params too large", func(s *Spec) { s.Params = jsonObjectOfSize(MaxParamsSize + 1) }, map[string]string{"params": "65537 bytes"}},
		{"too many inputs", func(s *Spec) { s.Inputs = imageInputs("a", "b", "c", "d", "e", "f", "g", "h", "i") }, map[string]string{"inputs": "limit of 8"}},
		{"an input whose name is a path", func(s *Spec) { s.Inputs = imageInputs("../image") }, map[string]string{"inputs": `"../image"`}},
		{"an input without a name", func(s *Spec) { s.Inputs = imageInputs("") }, map[string]string{"inputs": `""`}},
		{"an input whose key is a gang record", func(s *Spec) { s.Inputs = map[string]Artifact{"image": {Key: "gangs/sea-1.json", SHA256: testDigest}} },
			map[string]string{"inputs": `image: "gangs/sea-1.json"`}},
		{"an input whose key is outside the store", func(s *Spec) { s.Inputs = map[string]Artifact{"image": {Key: "../" + testDigest, SHA256: testDigest}} },
			map[string]string{"inputs": "SHA-256"}},
		{"an input whose key does not match its hash", func(s *Spec) {
			s.Inputs = map[string]Artifact{"image": {Key: "inputs/" + testDigest, SHA256: strings.Repeat("c", 64)}}
		}, map[string]string{"inputs": "SHA-256"}},
		{"an input too large", func(s *Spec) {
			s.Inputs = map[string]Artifact{"image": {Key: "inputs/" + testDigest, SHA256: testDigest, Bytes: MaxInputBytes + 1}}
		}, map[string]string{"inputs": "67108865 bytes"}},
		{"a model with a space", func(s *Spec) { s.Model = "wan 2" }, map[string]string{"model": `"wan 2"`}},
		{"a segment that does not divide", func(s *Spec) {
			s.GPUs = 24
			s.Topology.Segment = 2
		}, map[string]string{"segment": "2 nodes do not divide the 3 members"}},
		{"a negative segment", func(s *Spec) { s.Topology.Segment = -1 }, map[string]string{"segment": "negative"}},
		{"no preferred size", func(s *Spec) { s.Elastic = []Size{{8, time.Minute}} }, map[string]string{"elastic": "gpus = 16"}},
		{"sizes in descending order", func(s *Spec) { s.Elastic = []Size{{16, time.Minute}, {8, time.Minute}} }, map[string]string{"elastic": "ascend"}},
		{"a size of no GPUs", func(s *Spec) { s.Elastic = []Size{{0, time.Minute}, {16, time.Minute}} }, map[string]string{"elastic": "positive"}},
		{"a size with a run time of zero", func(s *Spec) { s.Elastic = []Size{{8, 0}, {16, time.Minute}} }, map[string]string{"elastic": "on 8 GPUs is 0s"}},
		{"a size that does not divide", func(s *Spec) { s.Elastic = []Size{{12, time.Minute}, {16, time.Minute}} }, map[string]string{"elastic": "gpus_per_node"}},
		{"too many sizes", func(s *Spec) { s.Elastic = make([]Size, MaxSizes+1) }, map[string]string{"elastic": "65 sizes"}},
		{"negative checkpoint durations", func(s *Spec) { s.Checkpoint = &Checkpoint{Every: -1, Cost: -1, Restore: -1} },
			map[string]string{"every": "negative", "cost": "negative", "restore": "negative"}},
		{"all errors are reported together", func(s *Spec) { *s = Spec{GPUs: -1, InfraRetries: -1, Reuse: "x"} },
			map[string]string{"name": "", "template": "", "gpus": "-1", "infra_retries": "", "reuse": ""}},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := validSpec()
			c.change(&s)
			got := errorsByField(t, s.Validate())
			for field, words := range c.errors {
				if problem, reported := got[field]; !reported || !strings.Contains(problem, words) {
					t.Errorf("%s: %q, want an error that contains %q", field, problem, words)
				}
				delete(got, field)
			}
			for field, problem := range got {
				t.Errorf("unexpected error in %s: %s", field, problem)
			}
		})
	}
}

var testDigest = strings.Repeat("ab", 32)

// imageInputs returns valid inputs with these names.
func imageInputs(names ...string) map[string]Artifact {
	all := make(map[string]Artifact)
	for _, name := range names {
		all[name] = Artifact{Key: "inputs/video_k3v9/" + testDigest, SHA256: testDigest, Bytes: 7}
	}
	return all
}

// errorsByField splits a joined error into the message of each field.
func errorsByField(t *testing.T, err error) map[string]string {
	t.Helper()
	out := make(map[string]string)
	if err == nil {
		return out
	}
	joined, ok := err.(interface{ Unwrap() []error })
	if !ok {
		t.Fatalf("Validate() = %v, want joined errors", err)
	}
	for _, one := range joined.Unwrap() {
		var fieldErr *FieldError
		if !errors.As(one, &fieldErr) {
			t.Fatalf("%v is not a FieldError", one)
		}
		out[fieldErr.Field] = fieldErr.Problem
	}
	return out
}

// jsonObjectOfSize returns a JSON object of the given size.
func jsonObjectOfSize(bytes int) json.RawMessage {
	const frame = `{"a":""}`
	return json.RawMessage(`{"a":"` + strings.Repeat("x", bytes-len(frame)) + `"}`)
}

func TestMembers(t *testing.T) {
	for _, c := range []struct{ gpus, perNode, want int }{{16, 8, 2}, {8, 8, 1}, {6, 2, 3}, {8, 0, 0}} {
		s := Spec{GPUs: c.gpus, GPUsPerNode: c.perNode}
		if got := s.Members(); got != c.want {
			t.Errorf("%d GPUs with %d per node:  %d members, want %d", c.gpus, c.perNode, got, c.want)
		}
	}
}

func TestPerNode_DefaultsToLargestDivisor(t *testing.T) {
	for _, c := range []struct{ gpus, asked, largest, want int }{
		{16, 4, 8, 4}, {16, 0, 8, 8}, {12, 0, 8, 6}, {7, 0, 4, 1}, {3, 0, 8, 3}, {8, 0, 0, 0},
	} {
		s := Spec{GPUs: c.gpus, GPUsPerNode: c.asked}
		if got := s.PerNode(c.largest); got != c.want {
			t.Errorf("%d GPUs, gpus_per_node = %d, on nodes of %d: members of %d, want %d", c.gpus, c.asked, c.largest, got, c.want)
		}
	}
}

func TestSpeedAt(t *testing.T) {
	s := Spec{GPUs: 16, Elastic: []Size{{8, 100 * time.Second}, {16, 60 * time.Second}}}
	for gpus, want := range map[int]float64{8: 0.6, 16: 1, 4: 1} {
		if got := s.SpeedAt(gpus); got != want {
			t.Errorf("speed = %g on %d GPUs, want %g", got, gpus, want)
		}
	}
}

// A scenario's gangs need no template, and the limits on names and sizes do not apply.
func TestValidateDemand(t *testing.T) {
	s := Spec{Name: "A", Tenant: "t", Tier: "t", GPUs: 4 * MaxGPUs, GPUsPerNode: 8, InfraRetries: 2 * MaxRetries}
	if err := s.ValidateDemand(); err != nil {
		t.Error(err)
	}
	s.GPUs = 0
	s.InfraRetries = -1
	s.Topology.Segment = -1
	got := errorsByField(t, s.ValidateDemand())
	for _, field := range []string{"gpus", "infra_retries", "segment"} {
		if got[field] == "" {
			t.Errorf("want an error in field %s, got %v", field, got)
		}
	}
}
