package keeper

import (
	"context"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/store/blob"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
)

// awaitStore returns a context whose transfers outlast an outage of the blob store. The
// leader limits the wait by cancelling the run.
func (r *ranks) awaitStore(ctx context.Context, run *linkpb.Run, result bool) context.Context {
	return blob.WithOutageWait(ctx, func(err error) { r.post(machine.StoreWaiting{Run: run, Result: result, Err: err}) })
}
