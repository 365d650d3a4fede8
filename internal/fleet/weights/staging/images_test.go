package staging

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
)

func imagePin(name string) gang.Pin {
	return gang.Pin{Kind: gang.PinImage, Name: name, Digest: weights.Sum([]byte(name)), Bytes: 10 << 30, Unpacked: 25 << 30, Layered: true}
}

func TestImages_NewTagPrefersNodeWithOldTag(t *testing.T) {
	f := newFixture(t, 40<<30, "a", "b", "c")
	old := imagePin("image:torch:1")
	other := imagePin("image:jax:1")
	f.stager.trackVersion(f.now, old)
	f.stager.trackVersion(f.now, other)
	f.report("b", readyCopy(other))
	f.report("c", readyCopy(old))
	f.now = f.now.Add(24 * time.Hour)
	f.step()
	f.submit(imagePin("image:torch:2"))
	f.checkDownloading("c")
}

func TestImages_UnpackedSizeMustFit(t *testing.T) {
	f := newFixture(t, 30<<30, "a")
	f.submit(imagePin("image:torch:1"))
	if len(f.failed) != 1 {
		t.Errorf("got failures %v, want one", f.failed)
	}
}

func TestImages_UnpackingIsNotAStall(t *testing.T) {
	f := newFixture(t, 40<<30, "a", "b")
	pin := imagePin(gang.TenantImagePrefix + "t:torch")
	f.submit(pin)
	f.now = f.now.Add(10 * time.Second)
	c := weights.Copy{Digest: pin.Digest, State: weights.Downloading, Bytes: pin.Bytes, Received: pin.Bytes, UnpackTotal: pin.Bytes}
	for second := range int64(900) {
		c.UnpackBytes = second / 150 << 30
		f.report("a", c)
	}
	f.checkDownloading("a")
	f.checkWaitReason("unpacking the tenant's image on 1 node: 50% (5.0 GiB of 10.0 GiB)")
	f.stager.RequestDownload(f.now, "b", pin)
	f.step()
	if nodes := f.stager.Tree().Nodes(pin.Digest); nodes[0].Source != "" || nodes[1].Source != "a" {
		t.Errorf("got %+v, want node a without a source, and node b reading from a", nodes)
	}
	c.State = weights.Ready
	f.report("a", c)
	if f.startedOn != "a" || f.stager.Tree().Speed() != 1<<30 {
		t.Errorf("the gang started on %q and the measured speed is %g bytes/s, want node a and 1 GiB/s", f.startedOn, f.stager.Tree().Speed())
	}
}

func TestImages_NewLayerDoesNotWaitForEmptyPeer(t *testing.T) {
	f := newFixture(t, 40<<30, "a", "b")
	pin := imagePin("image:torch:2")
	f.stager.RequestDownload(f.now, "a", pin)
	f.stager.RequestDownload(f.now, "b", pin)
	f.step()
	f.report("b", weights.Copy{Digest: pin.Digest, State: weights.Downloading, Bytes: pin.Bytes - 1<<20})
	if source := f.orders["b"].Fetches[0].Source.Node; source != weights.Origin {
		t.Errorf("node b reads from %q, want the origin", source)
	}
}
