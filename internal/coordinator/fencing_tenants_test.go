package coordinator

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/policy"
)

func foreignSpec() gang.Spec {
	spec := simSpec(8, 8)
	spec.Tenant = "other"
	return spec
}

func (w *world) wantHeldAcrossTenants(id, earlier gang.ID) {
	w.t.Helper()
	w.runFor(5 * time.Second)
	if s := w.core.View().Gang(id); s.Attempt != 0 || !mentions(s.Reason, "another tenant's") || mentions(s.Reason, string(earlier)) {
		w.t.Fatalf("it is %s in attempt %d: %s", s.State, s.Attempt, s.Reason)
	}
}

func TestFencing_ACancelHoldsOtherTenants(t *testing.T) {
	for _, unflushed := range []bool{false, true} {
		w := autonomousWorld(t, 2)
		w.writesVolume, w.onNFS = true, true
		id, keepers := w.running(2, simSpec(8, 8))
		k := keepers[0]
		k.hung = true
		w.tell(w.cancelRequest(id))
		other := w.submitAll(foreignSpec())[0]
		w.wantHeldAcrossTenants(other, id)
		w.tell(msg.KeeperClosed{Keeper: k.id(), Unflushed: unflushed})
		w.endKeeper(k, nil)
		if unflushed {
			w.wantHeldAcrossTenants(other, id)
			w.restart(2)
			w.wantHeldAcrossTenants(other, id)
			w.tell(msg.DriverUp{UUIDs: k.node.uuids, LiveLanes: []gang.LaneID{}})
		}
		w.await(other, gang.Running)
		if warning := w.core.View().Gang(other).OutputWarning; warning != "" {
			t.Errorf("unflushed %t: the warning is %q", unflushed, warning)
		}
	}
}

func TestFencing_PrivateStorageOfEitherTenantEndsTheHold(t *testing.T) {
	for _, private := range []string{simSpec(8, 8).Tenant, "other"} {
		w, id, _ := lostWriterOnNFS(t, 1)
		w.tell(w.cancelRequest(id))
		own, other := w.submitAll(simSpec(8, 8))[0], w.submitAll(foreignSpec())[0]
		w.wantHeldAcrossTenants(other, id)
		cfg := w.core.cfg
		reload := msg.Reconfigure{Rules: cfg.Rules, MaxQueue: cfg.MaxQueue, MaxOpening: cfg.MaxOpening, ReadyTimeout: cfg.ReadyTimeout}
		reload.Policy.Tenants = map[string]policy.Tenant{private: {PrivateStorage: true}}
		w.tell(reload)
		w.await(other, gang.Running)
		w.wantHeldFor(id, own)
	}
}

func TestFencing_AnIsolatedGangIgnoresOtherTenants(t *testing.T) {
	w, id, _ := lostWriterOnNFS(t, 1)
	w.tell(w.cancelRequest(id))
	spec := foreignSpec()
	other := w.submitAll(spec)[0]
	isolated := msg.TemplateProbed{Name: spec.Template, Version: w.version, Storage: msg.TemplateStorage{NoHostWrites: true, Image: "i"}}
	w.version++
	w.tell(msg.TemplateSeen{Name: spec.Template, Version: w.version})
	w.tell(isolated) // outdated
	w.wantHeldAcrossTenants(other, id)
	isolated.Version, w.writesVolume, w.onNFS = w.version, false, false
	w.tell(isolated)
	w.await(other, gang.Running)
}

func TestFencing_ALongLostAfterDoesNotDelayTheRelease(t *testing.T) {
	w := autonomousWorld(t, 6)
	w.writesVolume, w.onNFS = true, true
	spec := simSpec(8, 8)
	spec.LostAfter = 10 * time.Minute
	id, keepers := w.running(2, spec)
	w.disconnect(keepers...)
	w.tell(w.cancelRequest(id))
	other := w.submitAll(foreignSpec())[0]
	w.runFor(time.Minute)
	w.wantHeldAcrossTenants(other, id)
	if !w.reportsCondition("its files are held") {
		t.Error("doctor does not report the hold")
	}
	w.tell(msg.HoldRequest{ID: id, Force: true, By: gang.ByTenant})
	w.wantHeldAcrossTenants(other, id)
	w.tell(msg.HoldRequest{ID: id, Force: true, By: gang.ByOperator})
	w.await(other, gang.Running)
	w.restart(2)
	w.runFor(11 * time.Minute)
	w.await(id, gang.Cancelled)
	if w.core.queue.AwaitingFence() != nil {
		t.Error("the lane's loss renewed the hold")
	}
}

func TestFencing_UndeclaredStorageHoldsAGangAtItsStart(t *testing.T) {
	w, id, keepers := lostWriterOnNFS(t, 1)
	w.tell(w.cancelRequest(id))
	spec := foreignSpec()
	spec.InfraRetries = 0
	other := w.submitAll(spec)[0]
	w.tell(msg.TemplateProbed{Name: spec.Template, Version: w.version, Storage: msg.TemplateStorage{NoHostWrites: true, Image: "i"}})
	w.runFor(time.Minute)
	if s := w.core.View().Gang(other); s.Attempt != 1 || s.RunMillis != 0 || s.Code != gang.CodeHeld {
		t.Fatalf("it is %s in attempt %d: %s", s.State, s.Attempt, s.Reason)
	}
	w.tell(msg.DriverUp{UUIDs: keepers[0].node.uuids, LiveLanes: []gang.LaneID{}})
	w.await(other, gang.Running)
}
