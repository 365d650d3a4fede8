package staging

import (
	"testing"
	"time"

	"github.com/gangd/gangd/internal/fleet/weights"
	"github.com/gangd/gangd/internal/gang"
)

func tag(name string) gang.Pin {
	return gang.Pin{Kind: gang.PinImage, Name: name, Digest: weights.Sum([]byte(name)), Bytes: 10 << 30, Unpacked: 25 << 30, Layered: true}
}

func TestImages_ANewTagGoesWhereAnOldOneIs(t *testing.T) {
	f := newFixture(t, 40<<30, "a", "b", "c")
	old := tag("image:torch:1")
	other := tag("image:jax:1")
	f.stager.use(f.now, old)
	f.stager.use(f.now, other)
	f.report("b", ready(other))
	f.report("c", ready(old))
	f.now = f.now.Add(24 * time.Hour)
	f.step()
	f.submit(tag("image:torch:2"))
	f.downloading("c")
}

func TestImages_UnpackedSizeMustFit(t *testing.T) {
	f := newFixture(t, 30<<30, "a")
	f.submit(tag("image:torch:1"))
	if len(f.failed) != 1 {
		t.Errorf("failures: %v", f.failed)
	}
}

func TestImages_UnpackingIsNotAStall(t *testing.T) {
	f := newFixture(t, 40<<30, "a", "b")
	pin := tag(gang.TenantImagePrefix + "t:torch")
	f.submit(pin)
	f.now = f.now.Add(10 * time.Second)
	c := weights.Copy{Digest: pin.Digest, State: weights.Downloading, Bytes: pin.Bytes, Received: pin.Bytes, UnpackTotal: pin.Bytes}
	for second := range int64(900) {
		c.UnpackBytes = second / 150 << 30
		f.report("a", c)
	}
	f.downloading("a")
	f.waitsWith("unpacking the tenant's image on 1 node: 50% (5.0 GiB of 10.0 GiB)")
	f.stager.Want(f.now, "b", pin)
	f.step()
	if nodes := f.stager.Tree().Nodes(pin.Digest); nodes[0].Source != "" || nodes[1].Source != "a" {
		t.Errorf("want a without a source, serving b: %+v", nodes)
	}
	c.State = weights.Ready
	f.report("a", c)
	if f.startedOn != "a" || f.stager.Tree().Speed() != 1<<30 {
		t.Errorf("started on %q; measured %g bytes/s", f.startedOn, f.stager.Tree().Speed())
	}
}

func TestImages_ANewLayerDoesNotWaitForAnEmptyPeer(t *testing.T) {
	f := newFixture(t, 40<<30, "a", "b")
	pin := tag("image:torch:2")
	f.stager.Want(f.now, "a", pin)
	f.stager.Want(f.now, "b", pin)
	f.step()
	f.report("b", weights.Copy{Digest: pin.Digest, State: weights.Downloading, Bytes: pin.Bytes - 1<<20})
	if source := f.orders["b"].Fetches[0].Source.Node; source != weights.Origin {
		t.Errorf("b reads from %q", source)
	}
}
