package spelling

import "testing"

func TestClosest(t *testing.T) {
	names := []string{"at", "cpu", "gpu", "gpus", "gpu_memory"}
	for word, want := range map[string]string{"gpsu": "gpus", "GPUS": "gpus", "gpu_memry": "gpu_memory", "cpus": "cpu", "ram": "", "": ""} {
		if got := Closest(word, names); got != want {
			t.Errorf("Closest(%q) = %q, want %q", word, got, want)
		}
	}
}
