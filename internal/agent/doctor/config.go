package doctor

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/auth"
)

// ConfigStatus is what an agent reports about its configuration.
type ConfigStatus struct {
	Version string `json:"version"`
	// Digests holds a hash of each current setting on which agents should agree, keyed by the setting's name.
	Digests map[string]string `json:"digests"`
	// ReloadError is set if the last reload failed.
	ReloadError string `json:"reload_error,omitempty"`
	// NeedRestart names the changed settings that are not yet in effect.
	NeedRestart []string `json:"need_restart,omitempty"`
	// Credentials are the agent's own certificates and ACL tokens that expire.
	Credentials []auth.Credential `json:"credentials,omitempty"`
	// StoreID identifies the directory of the agent's file:// blob store. It is empty if that is unknown.
	StoreID string `json:"store_id,omitempty"`
	// StoreError is the reason why the agent cannot use the blob store.
	StoreError string `json:"store_error,omitempty"`
	// NomadUnreachable is true while the agent cannot watch Nomad.
	NomadUnreachable bool `json:"nomad_unreachable,omitempty"`
}

const mountRemedy = "restore the store's server or this host's access to it, mount a file:// store at that path, or correct blob.url; if the store is lost, see \"Replace the store\" in docs/operate/recovery.md"

func (f Facts) configFindings() (out []client.Finding) {
	leader := f.Consul.Configs[f.Consul.Leader]
	for _, name := range slices.Sorted(maps.Keys(f.Consul.Configs)) {
		add := func(problem, remedy string) {
			out = append(out, client.Finding{Where: name, Problem: problem, Advice: remedy})
		}
		status := f.Consul.Configs[name]
		if status.ReloadError != "" {
			add("the last reload failed: "+status.ReloadError, "run `gangd validate` on the agent's files, correct them and send SIGHUP; the previous configuration is in force")
		}
		if len(status.NeedRestart) > 0 {
			add("changed settings need a restart: "+strings.Join(status.NeedRestart, ", "), "restart the agent, or revert them and send SIGHUP")
		}
		if status.StoreError != "" {
			add(status.StoreError, mountRemedy)
		} else if leader.StoreID != "" && status.StoreID != "" && status.StoreID != leader.StoreID {
			add("its file:// blob store is not shared with the leader "+f.Consul.Leader,
				"mount one shared file system at that path on all agents and nodes, or use an s3:// store, and restart the agent; otherwise a failover hides all results")
		}
		// Digests are not comparable across versions.
		if differ := differingSettings(leader.Digests, status.Digests); leader.Digests != nil && status.Version == leader.Version && len(differ) > 0 {
			add(fmt.Sprintf("configuration differs from that of the leader %s: %s", f.Consul.Leader, strings.Join(differ, ", ")),
				"give all agents the same files and send each SIGHUP; otherwise a failover changes these settings")
		}
	}
	return out
}

func differingSettings(a, b map[string]string) []string {
	names := slices.AppendSeq(slices.Collect(maps.Keys(a)), maps.Keys(b))
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool { return a[name] == b[name] })
}
