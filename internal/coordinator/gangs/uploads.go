package gangs

import (
	"fmt"
	"time"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/coordinator/step"
	"github.com/gangd/gangd/internal/gang"
)

// UploadReportLifetime is how long a node's list of uploads stays valid. A node repeats it every 20 s.
const UploadReportLifetime = 45 * time.Second

// quietUpload is how long an upload may take before the gang's status mentions it.
const quietUpload = 5 * time.Second

// uploadIndex holds the uploads that nodes have last reported. Hosts are keyed by the UUID of their first GPU.
type uploadIndex struct {
	byHost map[string][]gang.ID
	byGang map[gang.ID]map[string]nodeUploads
}

// nodeUploads holds one node's pending uploads for one gang.
type nodeUploads struct {
	nodeName   string
	reportedAt time.Time
	uploads    []msg.PendingUpload
}

// replace sets the uploads of a node, and returns the gangs that it listed before.
func (x *uploadIndex) replace(host, nodeName string, uploads []msg.PendingUpload, now time.Time) []gang.ID {
	before := x.byHost[host]
	delete(x.byHost, host)
	for _, id := range before {
		delete(x.byGang[id], host)
		if len(x.byGang[id]) == 0 {
			delete(x.byGang, id)
		}
	}
	for _, u := range uploads {
		if x.byGang[u.Gang] == nil {
			x.byGang[u.Gang] = make(map[string]nodeUploads)
		}
		earlier := x.byGang[u.Gang][host].uploads
		if earlier == nil {
			x.byHost[host] = append(x.byHost[host], u.Gang)
		}
		x.byGang[u.Gang][host] = nodeUploads{nodeName, now, append(earlier, u)}
	}
	return before
}

// awaitedUpload is an upload that delays a gang's success.
type awaitedUpload struct {
	msg.PendingUpload
	nodeName   string
	reportedAt time.Time
}

// describe returns why a gang has waited this long for the upload, or "" if the wait needs no explanation.
func (u awaitedUpload) describe(waited time.Duration) string {
	switch {
	case u.Problem != "":
		return fmt.Sprintf("node %s cannot upload its files: %s", u.nodeName, u.Problem)
	case waited >= quietUpload:
		return fmt.Sprintf("node %s is uploading its files, and its GPUs are free", u.nodeName)
	}
	return ""
}

// awaited returns an upload that a finishing gang must wait for, preferably one that has a problem. It ignores a
// failed upload of an earlier attempt, because that node may be cut off forever.
func (x *uploadIndex) awaited(run msg.Run, now time.Time) (found awaitedUpload, ok bool) {
	for _, host := range step.SortedKeys(x.byGang[run.Gang]) {
		hostUploads := x.byGang[run.Gang][host]
		if now.Sub(hostUploads.reportedAt) > UploadReportLifetime {
			continue
		}
		for _, u := range hostUploads.uploads {
			if (u.Attempt == run.Attempt || !u.Failing) && found.Problem == "" {
				found = awaitedUpload{u, hostUploads.nodeName, hostUploads.reportedAt}
				ok = true
			}
		}
	}
	return found, ok
}
