package weights

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
)

// MaxVersions is the maximum number of versions in one node's cache.
const MaxVersions = 256

// Origin is used in place of a node ID when the source is the blob store or its proxy.
const Origin = "origin"

// ErrorClass is the class of the error with which a keeper rejects its node's copy of a version.
const ErrorClass = "weights_unusable"

// State is the state of one version on one node.
type State string

// The values of State.
const (
	Downloading State = "downloading"
	Ready       State = "ready"
	Failed      State = "failed"
)

// Report is the complete state of a node's cache. A new leader rebuilds its state from these reports alone.
type Report struct {
	// Address is where the node serves peers; empty until it has something to serve.
	Address string
	// Certificate is the SHA-256 of the peer server's certificate; empty without TLS.
	Certificate string
	// Secret signs the tickets that the node accepts. It changes when the driver restarts.
	Secret        string
	CapacityBytes int64
	Copies        []Copy
}

// Copy is a version that a node has or is downloading.
type Copy struct {
	Digest string
	State  State
	// Bytes is how much of Total is on disk and verified. Received counts only the bytes that were transferred.
	Bytes, Total, Received int64
	// UnpackTotal is the compressed size of the layers being unpacked, of which UnpackBytes are done.
	// It is positive only once all files have arrived.
	UnpackBytes, UnpackTotal int64
	// Source and Assignment repeat the values of the Fetch that the node is executing.
	Source     string
	Assignment uint64
	// Verified is the last Fetch.Verify that the node completed.
	Verified uint64
	// Fault is the latest error of this assignment, if any.
	Fault Fault
}

// Order lists everything that a node should be downloading. It replaces the previous order, and stays in effect while
// there is no leader.
type Order struct {
	BlobURL, Proxy, Mirror string
	// BytesPerSecond caps sending and receiving separately; 0 is unlimited.
	BytesPerSecond int64
	Fetches        []Fetch
}

// Fetch assigns the source of one version.
type Fetch struct {
	Digest string
	// Assignment identifies this choice of source. It is nonzero, and changes whenever Source changes.
	Assignment uint64
	// Source is zero while the node must wait for a source.
	Source Source
	// Verify requests a check. Whenever it changes to a nonzero value, the node hashes its copy again.
	Verify uint64
	// Keep lists versions that must not be evicted for this one.
	Keep []string
}

// Source is a peer, or Origin with no other field set.
type Source struct {
	Node, Address, Certificate, Ticket string
}

// Ticket authorizes reading one version from the node that reported the secret.
func Ticket(secret, digest string) string {
	mac := hmac.New(sha256.New, []byte(secret))
	mac.Write([]byte(digest))
	return hex.EncodeToString(mac.Sum(nil))
}

// FaultCode classifies a Fault.
type FaultCode string

// These faults are caused by the source. The download continues from another source.
const (
	SourceUnavailable FaultCode = "unavailable"
	SourceCorrupt     FaultCode = "corrupt"
)

// These faults end a download.
const (
	InvalidManifest FaultCode = "invalid_manifest"
	TooLarge        FaultCode = "too_large"
	CacheFull       FaultCode = "cache_full"
	DiskFull        FaultCode = "disk_full"
	DiskError       FaultCode = "disk_error"
)

// IsSourceFault reports whether the fault was caused by the source.
func (c FaultCode) IsSourceFault() bool { return c == SourceUnavailable || c == SourceCorrupt }

// Errorf returns a Fault with this code.
func (c FaultCode) Errorf(format string, args ...any) error {
	return Fault{Code: c, Message: fmt.Sprintf(format, args...)}
}

// Fault is the reason why a download makes no progress. The zero value means no fault.
type Fault struct {
	Code    FaultCode
	Message string
}

func (f Fault) Error() string { return f.Message }
