package doctor

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"oncelog/internal/prose"
	"oncelog/protocol/report"
	"oncelog/survey"
)

const advertiseFix = "Set advertised.listeners to a name and port by which clients reach " +
	"this node."

const publishFix = "If the container's port is published under another number, or clients run " +
	"on other machines, set advertised.listeners to the host and port that they use. With " +
	"localhost, advertised.neighbors.enable=true keeps other containers working."

func judgeAddresses(r *Result, f Facts) {
	for _, a := range f.Attempts {
		container := slices.ContainsFunc(f.Nodes,
			func(n Node) bool { return n.Node == a.Node && n.Container })
		judgeAttempt(r.on("address", a.Node), a, container, f.FromNode)
	}
	for _, n := range f.Nodes {
		if n.Stranded != "" {
			r.on("address", n.Node).add(Warning, "A client at "+n.Stranded+" has bootstrapped, "+
				"but has not connected to the advertised address.", publishFix)
		}
		for _, l := range n.Listeners {
			failed := slices.ContainsFunc(f.Attempts, func(a Attempt) bool {
				return a.Node == n.Node && a.Name == l.Name && a.Outcome > Unconfirmed
			})
			if !failed {
				judgeListener(r.on("address", n.Node), n, l, f.Stopped)
			}
		}
	}
}

func judgeAttempt(v reporter, a Attempt, container, fromNode bool) {
	subject := fmt.Sprintf("%s advertises %s", a.Name, a.address())
	evidence := ""
	fix := advertiseFix
	switch {
	case a.Outcome <= Unconfirmed && a.Mismatch:
		v.add(Warning, subject+", but its certificate does not name that host.",
			"Issue a certificate with that name, or advertise one that it has. Clients that "+
				"verify host names refuse this one.")
		return
	case a.Outcome == Confirmed:
		v.ok(subject + ", and the node answers there.")
		return
	case a.Outcome == Unconfirmed:
		v.ok(subject + ", which is reachable and asks for a client certificate.")
		return
	case a.Outcome == Unresolved && a.Resolves && container:
		evidence = ", a name that resolves in the node's container, but not here."
		fix = "Add a listener for clients outside the container network, and advertise the " +
			"host's name and the published port for it."
	case a.Outcome == Unresolved && a.Resolves:
		evidence = ", a name that resolves on the node, but not here."
	case a.Outcome == Unresolved:
		evidence = ", a name that does not resolve here: " + a.Error + "."
	case a.Outcome == OtherNode:
		evidence = ", but another node or cluster answers there."
		fix += " Each node needs its own address, so a load balancer cannot be advertised."
	case a.Outcome == Foreign:
		evidence = ", but what answers there is not this listener: " + a.Error + "."
	case a.Neighbors:
		evidence = ", which cannot be reached from here: " + a.Error + "."
		fix = publishFix
	case isLoopback(a.Host):
		evidence = ", which leads each client to its own machine: " + a.Error + "."
	case isLoopback(a.Bound):
		evidence = ", but listens only on " + a.Bound + ": " + a.Error + "."
		fix = "Set listeners to an address that clients can reach, or to 0.0.0.0."
	default:
		evidence = ", which cannot be reached from here: " + a.Error + "."
		fix += " If it is right, check the firewall and the published port."
	}
	if a.Ours && !fromNode {
		v.add(Failure, subject+evidence+" Clients here can bootstrap, and then fail.", fix)
		return
	}
	v.add(Warning, subject+evidence, "This is fine if the listener is meant for another network: "+
		"run oncelog doctor where its clients are. Otherwise: "+fix)
}

// judgeListener finds addresses that other machines cannot use, even if they work from here.
func judgeListener(v reporter, n Node, l report.HostListener, stopped bool) {
	subject := fmt.Sprintf("%s advertises %s", l.Name, joinAddress(l.Host, l.Port))
	switch {
	case l.Host == "":
		if stopped {
			v.ok(l.Name + " has no advertised host, so the node chooses one that it listens on.")
		}
	case isLoopback(l.Host) && !isLoopback(l.Bound) && !l.Neighbors:
		v.add(Warning, subject+", but also listens on other addresses. A client on another "+
			"machine or in another container can bootstrap, and is then sent to itself.",
			"This is fine if all its clients run on this host. Otherwise: "+advertiseFix)
	case n.Container && l.Host == n.Name && isContainerID(l.Host) && !l.Internal:
		v.add(Warning, subject+", the id of its container. That name resolves only inside the "+
			"container network, and changes with each new container.", advertiseFix)
	case stopped && !l.Resolves:
		v.add(Warning, subject+", a name that does not resolve here.", advertiseFix)
	case stopped:
		v.ok(subject + ". Start the broker to test it.")
	}
}

func isLoopback(host string) bool {
	ip, _ := netip.ParseAddr(host)
	return ip.IsLoopback() || strings.EqualFold(host, "localhost")
}

func isContainerID(name string) bool {
	return len(name) == 12 && strings.Trim(name, "0123456789abcdef") == ""
}

const linkFix = "Check its address in advertised.listeners and controller.quorum.*, the " +
	"firewall, and the nodes' certificates and logins."

// judgeSilence reports a silent node together with a failed link to it, as one finding.
func judgeSilence(v reporter, s survey.Silence, nodes []Node) {
	evidence := "The node does not respond: " + strings.TrimSuffix(s.Reason, ".") + "."
	v.add(Failure, evidence+firstFailedLink(nodes, s.Node), "Start it if it is stopped. "+linkFix)
}

// firstFailedLink returns a space and a sentence about a failed link to a node, or "".
func firstFailedLink(nodes []Node, to int32) string {
	failed := func(l report.HostLink) bool { return l.Node == to && l.Error != "" }
	for _, n := range nodes {
		if i := slices.IndexFunc(n.Links, failed); i >= 0 {
			return " " + describeLink(n, n.Links[i])
		}
	}
	return ""
}

func describeLink(from Node, l report.HostLink) string {
	return fmt.Sprintf("Node %d cannot use the listener %s of node %d at %s: %s.",
		from.Node, l.Listener, l.Node, l.Address, l.Error)
}

// judgeLinks reports each listener once, at the first node that cannot use it.
func judgeLinks(r *Result, f Facts) {
	failing := map[report.HostLink][]Node{} // the keys have no Error
	var order []report.HostLink
	for _, n := range f.Nodes {
		reached := 0
		for _, l := range n.Links {
			if l.Error == "" {
				reached++
			} else if !f.isDown(l.Node) {
				if failing[listenerOf(l)] == nil {
					order = append(order, l)
				}
				failing[listenerOf(l)] = append(failing[listenerOf(l)], n)
			}
		}
		if reached > 0 && reached == len(n.Links) {
			r.on("links", n.Node).ok(
				"It reaches the broker and controller listeners of the other nodes.")
		}
	}
	for _, l := range order {
		from := failing[listenerOf(l)]
		evidence := describeLink(from[0], l)
		var others []string
		for _, n := range from[1:] {
			others = append(others, fmt.Sprint("node ", n.Node))
		}
		if others != nil {
			evidence += " Neither can " + prose.Abridge(others) + "."
		}
		r.on("links", from[0].Node).add(Failure, evidence, linkFix)
	}
}

func listenerOf(l report.HostLink) report.HostLink {
	l.Error = ""
	return l
}
