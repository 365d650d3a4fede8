package taskconfig

import (
	"slices"
	"testing"
)

func TestDeferInBlock_DefersOnlyRunVariables(t *testing.T) {
	args := []any{"${MASTER_ADDR}:${RANK}", "$${RANK} $RANK ${NOMAD_TASK_DIR}", "${MASTER_PORT}", 5}
	DeferInBlock(map[string]any{"protocol": ProtocolNone, "args": args}, map[string]string{"MASTER_PORT": "1"})
	want := []any{"$${gangd.MASTER_ADDR}:$${gangd.RANK}", "$${RANK} $RANK ${NOMAD_TASK_DIR}", "${MASTER_PORT}", 5}
	if !slices.Equal(args, want) {
		t.Errorf("got %v, want %v", args, want)
	}
}

func TestExpandRunVariables_ExpandsOnce(t *testing.T) {
	text := DeferRunVariables("${RANK}/${GANGD_PARAM_x}", nil)
	got, err := ExpandRunVariables(text, map[string]string{"RANK": "3", "GANGD_PARAM_x": "${gangd.RANK}"})
	if err != nil || got != "3/${gangd.RANK}" {
		t.Errorf("ExpandRunVariables = %q, %v; want the param's value left unexpanded", got, err)
	}
	if _, err := ExpandRunVariables(text, map[string]string{"RANK": "3"}); err == nil {
		t.Error("a missing param was accepted")
	}
}

func TestParse_RejectsInvalidCheckpointAttributes(t *testing.T) {
	for attribute, value := range map[string]string{
		"checkpoint_signal": "SIGKILL", "stop_signal": "15", "checkpoint_settle": "0s", "checkpoint_layout": "dcp",
	} {
		if _, errs := Parse(map[string]any{"command": "sh", attribute: value}); len(errs) != 1 || errs[0].Attribute != attribute {
			t.Errorf("%s = %q: got errors %v, want one for that attribute", attribute, value, errs)
		}
	}
}

func TestExpandRunVariables_LimitsItsOutput(t *testing.T) {
	values := map[string]string{"GANGD_PARAMS": string(make([]byte, maxExpansion))}
	if _, err := ExpandRunVariables("${gangd.GANGD_PARAMS}${gangd.GANGD_PARAMS}", values); err == nil {
		t.Error("got no error for an expansion above the limit")
	}
}
