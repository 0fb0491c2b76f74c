package kclient

import (
	"context"
	"fmt"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A Cluster sends requests to the nodes of a cluster by their ids. It is a survey.Cluster, and safe
// for concurrent use. Each request in progress has connections of its own, which later ones reuse.
type Cluster struct {
	Settings   *Client // never connects
	AnyVersion bool    // send the highest version that both sides have

	mu   sync.Mutex
	idle []*Client
}

// NewCluster returns a Cluster with c's settings, whose requests keep their versions. The caller
// must close it.
func (c *Client) NewCluster() *Cluster { return &Cluster{Settings: c.Fork()} }

// NewNegotiatingCluster is like NewCluster, but sends the highest version that both sides support.
func (c *Client) NewNegotiatingCluster() *Cluster {
	return &Cluster{Settings: c.Fork(), AnyVersion: true}
}

// Request sends req at the version set in it. A negative node stands for any bootstrap server, and
// only then a request that failed in the network is repeated.
func (c *Cluster) Request(
	ctx context.Context, node int32, req kmsg.Request,
) (kmsg.Response, error) {
	client := c.take()
	defer c.put(client)
	if node < 0 {
		return client.Request(ctx, req)
	}
	if client.Brokers[node] == "" {
		list := &kmsg.MetadataRequest{Version: 9, Topics: []kmsg.MetadataRequestTopic{}}
		if _, err := client.Metadata(ctx, list); err != nil {
			return nil, err
		}
	}
	address := client.Brokers[node]
	if address == "" {
		return nil, fmt.Errorf("node %d is fenced or not in the cluster", node)
	}
	resp, err := client.At(address).Request(ctx, req)
	if err != nil {
		client.Brokers = nil // the node may have moved
	}
	return resp, err
}

func (c *Cluster) take() *Client {
	c.mu.Lock()
	defer c.mu.Unlock()
	if last := len(c.idle) - 1; last >= 0 {
		client := c.idle[last]
		c.idle = c.idle[:last]
		return client
	}
	client := c.Settings.Fork()
	client.fixedVersions = !c.AnyVersion
	return client
}

func (c *Cluster) put(client *Client) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.idle = append(c.idle, client)
}

// Close closes the connections. No request may be in progress.
func (c *Cluster) Close() {
	c.mu.Lock()
	idle := c.idle
	c.idle = nil
	c.mu.Unlock()
	for _, client := range idle {
		client.Close()
	}
}

// supports returns an error unless the broker serves req at its version.
func (c *conn) supports(req kmsg.Request) error {
	version := req.GetVersion()
	if c.Negotiate(req, version, version) {
		return nil
	}
	return Coded(fmt.Sprintf("The broker does not support %s v%d", kmsg.NameForKey(req.Key()),
		version),
		kerr.UnsupportedVersion)
}
