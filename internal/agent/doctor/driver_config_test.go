package doctor

import "testing"

func TestRemovedDriverSettings_GroupsNodesByError(t *testing.T) {
	stale := map[string]string{"driver.gang.removed_settings": "a was removed"}
	got := RemovedDriverSettings([]Node{
		{Name: "n2", Ready: true, Attributes: stale},
		{Name: "clean", Ready: true},
		{Name: "n1", Ready: true, Attributes: stale},
	})
	if len(got) != 1 || got[0].Where != "n1, n2" || got[0].Problem != "a was removed" {
		t.Errorf("findings = %v, want one for n1 and n2", got)
	}
}
