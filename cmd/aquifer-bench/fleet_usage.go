package main

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/procfs"
)

// fleetUsage is the resource use of a cluster's nodes and of their Valkey, since they started.
type fleetUsage struct {
	elapsed                     time.Duration // since an arbitrary start
	nodeCPU                     []time.Duration
	rss                         int64 // of all nodes now
	valkeyCPU                   time.Duration
	valkeyCommands, valkeyBytes float64
	// segments counts the TCP segments with data, except Valkey's, and dials the connections that were opened. The kernel counts both for
	// the whole network namespace. The nodes' metrics would not do, because they differ between builds.
	segments, dials float64
}

func (c *fleetCluster) usage(ctx context.Context) (sum fleetUsage, _ error) {
	sum.elapsed = time.Since(time.Unix(0, 0))
	for _, n := range c.nodes {
		u, err := n.Usage()
		if err != nil {
			return sum, err
		}
		cpu, err := cpuTime(n.Process().ID())
		if err != nil {
			return sum, err
		}
		sum.nodeCPU, sum.rss = append(sum.nodeCPU, cpu), sum.rss+u.RSS
	}
	self, err := procfs.Self()
	if err != nil {
		return sum, err
	}
	netstat, errNetstat := self.Netstat()
	snmp, errSnmp := self.Snmp()
	if netstat.TCPOrigDataSent == nil || snmp.ActiveOpens == nil {
		return sum, errors.Join(errors.New("the kernel has no TCP counters"), errNetstat, errSnmp)
	}
	sum.segments, sum.dials = *netstat.TCPOrigDataSent, *snmp.ActiveOpens
	if c.valkey == nil {
		return sum, nil
	}
	u, errUsage := c.valkey.Usage()
	stats, errStats := valkeyStats(ctx, c.valkey.Addr)
	sum.valkeyCPU = u.CPU
	sum.valkeyCommands, sum.valkeyBytes = sampleOf(stats, "total_commands_processed"), sampleOf(stats, "total_net_input_bytes")
	sum.segments -= sampleOf(stats, "total_reads_processed") + sampleOf(stats, "total_writes_processed")
	return sum, errors.Join(errUsage, errStats)
}

// valkeyStats returns the statistics of a Valkey server, in the format that sampleOf reads.
func valkeyStats(ctx context.Context, addr string) (string, error) {
	c, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return "", err
	}
	defer c.Close()
	if _, err := io.WriteString(c, "INFO stats\r\nQUIT\r\n"); err != nil {
		return "", err
	}
	text, err := io.ReadAll(c)
	return strings.NewReplacer(":", " ", "\r", "").Replace(string(text)), err
}

func (u fleetUsage) cpu() (sum time.Duration) {
	for _, d := range u.nodeCPU {
		sum += d
	}
	return sum
}

func (u fleetUsage) minus(before fleetUsage) fleetUsage {
	u.nodeCPU = slices.Clone(u.nodeCPU)
	for i := range before.nodeCPU {
		u.nodeCPU[i] -= before.nodeCPU[i]
	}
	u.elapsed -= before.elapsed
	u.valkeyCPU -= before.valkeyCPU
	u.valkeyCommands -= before.valkeyCommands
	u.valkeyBytes -= before.valkeyBytes
	u.segments -= before.segments
	u.dials -= before.dials
	return u
}

// without subtracts the CPU time and the segments that an idle cluster needs in the same time.
func (u fleetUsage) without(idle fleetUsage) fleetUsage {
	scale := u.elapsed.Seconds() / idle.elapsed.Seconds()
	share := fleetUsage{segments: idle.segments * scale}
	for _, d := range idle.nodeCPU {
		share.nodeCPU = append(share.nodeCPU, time.Duration(float64(d)*scale))
	}
	return u.minus(share)
}
