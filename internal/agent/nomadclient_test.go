package agent

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"sync/atomic"
	"time"

	"github.com/hashicorp/yamux"
	"github.com/vmihailenco/msgpack/v5"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/nomad"
	"github.com/gangd/gangd/internal/retry"
)

// Stream types of Nomad's internal RPC protocol (helper/pool/conn.go in Nomad 1.6.1).
const (
	rpcNomad       = 1
	rpcMultiplexV2 = 6
)

type object = map[string]any

// nomadClient is the Nomad agent of a simulated node. It registers with a real server, sends
// heartbeats, and runs a simulated keeper for each allocation.
type nomadClient struct {
	node    *simNode
	session *yamux.Session
}

func registerWithNomad(address string, node *simNode) (*nomadClient, error) {
	conn, err := net.Dial("tcp", address)
	if err != nil {
		return nil, err
	}
	if _, err := conn.Write([]byte{rpcMultiplexV2}); err != nil {
		return nil, err
	}
	cfg := yamux.DefaultConfig()
	cfg.EnableKeepAlive = false
	c := &nomadClient{node: node}
	c.session, err = yamux.Client(conn, cfg)
	if err != nil {
		return nil, err
	}
	return c, c.call("Node.Register", object{"Node": c.fingerprint()}, &struct{}{})
}

func (c *nomadClient) secret() string { return c.node.id[:35] + "1" }

func (c *nomadClient) fingerprint() object {
	var devices []object
	for _, g := range c.node.gpus {
		devices = append(devices, object{
			"Vendor": "gangd", "Type": "gpu", "Name": g.Uuid, "Instances": []object{{"ID": g.Uuid, "Healthy": true}},
			"Attributes": object{"index": object{"Int": g.Index}, "model": object{"String": g.Model}, "memory": object{"Int": g.MemoryMib, "Unit": "MiB"}},
		})
	}
	return object{
		"ID": c.node.id, "SecretID": c.secret(), "Name": "sim-" + c.node.id[:8], "Datacenter": "dc1", "NodePool": "default", "Status": "initializing",
		"Attributes": object{"kernel.name": "linux", "nomad.version": "1.6.1", "driver." + nomad.Driver: "1"},
		"Meta":       object{"gangd_spine": "s0", "gangd_leaf": c.node.leaf},
		"Drivers":    object{nomad.Driver: object{"Detected": true, "Healthy": true}},
		"NodeResources": object{
			"Cpu": object{"CpuShares": 200_000, "TotalCpuCores": 100}, "Memory": object{"MemoryMB": 1 << 20}, "Disk": object{"DiskMB": 1 << 20},
			"Networks": []object{{"Mode": "host", "Device": "lo", "CIDR": "127.0.0.1/32", "IP": "127.0.0.1", "MBits": 1000}},
			"Devices":  devices,
		},
		"ReservedResources": object{},
	}
}

func (c *nomadClient) call(method string, args object, reply any) error {
	stream, err := c.session.Open()
	if err != nil {
		return err
	}
	defer stream.Close()
	maps.Copy(args, object{"Region": "global", "AuthToken": c.secret()})
	out := bufio.NewWriter(stream)
	if err := errors.Join(out.WriteByte(rpcNomad), msgpack.NewEncoder(out).EncodeMulti(object{"ServiceMethod": method, "Seq": 1}, args), out.Flush()); err != nil {
		return err
	}
	in := msgpack.NewDecoder(stream)
	var header struct{ Error string }
	if err := in.Decode(&header); err != nil {
		return err
	}
	if header.Error != "" {
		return fmt.Errorf("%s: %s", method, header.Error)
	}
	return in.Decode(reply)
}

// callUntil retries a call, and reports whether it succeeded before ctx ended.
func (c *nomadClient) callUntil(ctx context.Context, method string, args object, reply any) bool {
	for ctx.Err() == nil {
		err := c.call(method, args, reply)
		if err == nil {
			return true
		}
		fmt.Fprintln(os.Stderr, "[WARN] simulated Nomad client:", err)
		_ = retry.Sleep(ctx, time.Second)
	}
	return false
}

func (c *nomadClient) heartbeat(ctx context.Context) {
	var reply struct{ HeartbeatTTL int64 }
	for c.callUntil(ctx, "Node.UpdateStatus", object{"NodeID": c.node.id, "Status": "ready"}, &reply) {
		_ = retry.Sleep(ctx, time.Duration(reply.HeartbeatTTL))
	}
}

type clientAllocation struct {
	ID, JobID, DesiredStatus string
	AllocatedResources       struct {
		Tasks map[string]struct {
			Devices []struct{ DeviceIDs []string }
		}
	}
}

// watchAllocations uses a blocking query, as a real client does.
func (c *nomadClient) watchAllocations(ctx context.Context) {
	seen := make(map[string]uint64)
	stop := make(map[string]context.CancelFunc)
	for index := uint64(0); ; {
		var list struct {
			Allocs map[string]uint64
			Index  uint64
		}
		if !c.callUntil(ctx, "Node.GetClientAllocs", object{"NodeID": c.node.id, "SecretID": c.secret(), "MinQueryIndex": index}, &list) {
			return
		}
		var changed []string
		for id, modified := range list.Allocs {
			if seen[id] != modified {
				changed = append(changed, id)
			}
		}
		seen = list.Allocs
		index = max(index, list.Index)
		var found struct{ Allocs []clientAllocation }
		if len(changed) > 0 && !c.callUntil(ctx, "Alloc.GetAllocs", object{"AllocIDs": changed}, &found) {
			return
		}
		for _, a := range found.Allocs {
			if stop[a.ID] == nil {
				stop[a.ID] = c.startTask(ctx, a)
			}
			if a.DesiredStatus != "run" {
				stop[a.ID]()
			}
		}
	}
}

func (c *nomadClient) startTask(ctx context.Context, a clientAllocation) context.CancelFunc {
	var uuids []string
	for _, task := range a.AllocatedResources.Tasks {
		for _, d := range task.Devices {
			uuids = append(uuids, d.DeviceIDs...)
		}
	}
	report := func(status string) {
		c.callUntil(ctx, "Node.UpdateAlloc", object{"Alloc": []object{{"ID": a.ID, "NodeID": c.node.id, "ClientStatus": status}}}, &struct{}{})
	}
	job, lane, _ := nomad.LaneOf(a.JobID)
	taskCtx, stop := context.WithCancel(ctx)
	go func() {
		report("running")
		c.node.runKeeper(taskCtx, msg.LaneJob{Job: job, Lane: lane, Allocation: a.ID}, uuids, new(atomic.Int64), func() {})
		report("complete")
	}()
	return stop
}
