package jobspec

import (
	"fmt"
	"strings"
	"testing"
)

func TestTranslate_Shape(t *testing.T) {
	const distinct, array = `"Constraints": [{"Operand": "distinct_hosts"}],`, `"Meta": {"gangd_array": "0-3"},`
	for _, c := range []struct {
		count              int
		fields, has, lacks string
	}{
		{2, "", "share_nodes", "index_from_array"},
		{2, distinct, `"gpus":2`, "share_nodes"},
		{2, `"Constraints": [{"Operand": "distinct_hosts", "RTarget": "false"}],`, "share_nodes", "constraints"},
		{2, distinct + `"Meta": {"gangd_members_per_node": "2"},`, "contradicts", `"gpus"`},
		{2, `"Meta": {"gangd_checkpoint": "true"},`, "per_rank", "index_from_array"},
		{1, array, "index_from_array", "share_nodes"},
		{2, array, "NOMAD_ALLOC_INDEX 0 to 1", "index_from_array"},
	} {
		job := fmt.Sprintf(minimalJob, c.fields, `"Config": {"command": "a"}`)
		g, err := Translate([]byte(strings.Replace(job, `"Tasks"`, fmt.Sprintf(`"Count": %d, "Tasks"`, c.count), 1)), Options{})
		if got := fmt.Sprint(string(g.File), g.Notes, g.Caveats, err); !strings.Contains(got, c.has) || strings.Contains(got, c.lacks) {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}
