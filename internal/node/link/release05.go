package link

import (
	"slices"
	"strings"

	"github.com/gangd/gangd/internal/node/link/linkpb"
)

// This file holds all of the link's compatibility code for release 0.5, whose peers negotiate features individually.
// Delete it, and reserve its fields in link.proto, when gang.MinLinkProtocol exceeds 5.

const (
	// release05Capabilities must all be listed, or an agent of 0.5 expects a keeper to stop by itself when it is cut off.
	release05Capabilities = "overrides training prefetch file_checkpoints pins pipelines autonomy checkpoint_trees run_as images " +
		"jobspec jobspec_runtime mounts project gpus_not_free exec forward shapes prompt_yield save_numbers containers " +
		"literal spawns_workers torchrun_env"
	// release05Reset is the capability by which release 0.5 expresses Admit.resets.
	release05Reset = "reset"
)

// announceToRelease05 makes a keeper's request readable by an agent of 0.5.
func announceToRelease05(admit *linkpb.Admit) {
	admit.Capabilities = strings.Fields(release05Capabilities)
	if admit.Resets {
		admit.Capabilities = append(admit.Capabilities, release05Reset)
	}
}

// helloToRelease05 tells an agent of 0.5 that the driver plugin answers its checks.
func helloToRelease05(hello *linkpb.NodeHello) { hello.Checks = true }

// readRelease05 converts the capabilities in the request of a 0.5 keeper to the current fields.
func readRelease05(admit *linkpb.Admit) {
	if slices.Contains(admit.Capabilities, release05Reset) {
		admit.Resets = true
	}
}

// completeForRelease05 sets the fields without which a keeper of 0.5 would kill its ranks during an
// outage of gangd, and send no evidence of its program's saves.
func completeForRelease05(order *linkpb.KeeperOrder) {
	if admitted := order.GetAdmitted(); admitted != nil {
		admitted.Autonomous = true
		admitted.AllowsPause = true
	}
	if save := order.GetSave(); save != nil {
		save.Numbered = save.Barrier
	}
}
