package setup

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"oncelog/config"
	"oncelog/internal/member"
	"oncelog/protocol/report"
	"oncelog/survey"
)

// Closed reports whether nobody can use the broker without logging in.
func (n *Node) Closed() bool {
	r := n.run()
	return !n.Policy.open() && (!n.Running() || r != nil && !r.Policy.open())
}

// PrintSettings prints the admin's settings. They lack the password, as output often ends in logs.
func (n *Node) PrintSettings(w io.Writer, program string) error {
	l, err := n.Login(Admin, "PASSWORD")
	where := "in " + n.path(passwordFile)
	user, _ := n.commandLogin()
	if !n.exists(passwordFile) || user != "" && n.prefersCommandLogin(user) {
		where = `the one that admin has; "` + program + ` user passwd admin" sets another`
	}
	if err == nil {
		fmt.Fprintf(w, `Client settings; PASSWORD is %s
%s
# The same as complete files
%s kafka-topics --bootstrap-server %s --command-config %s --list
kcat -F %s -L

`, where, l.Overview(), program, ShellQuote(l.address),
			ShellQuote(n.AdminProperties()), ShellQuote(n.path(Admin+".conf")))
	}
	return err
}

// A Status is the state of a secured node.
type Status struct {
	Closed      bool       `json:"closed"` // see Node.Closed
	Running     bool       `json:"running"`
	DataDir     string     `json:"dataDir"`
	Addresses   []string   `json:"addresses"` // the addresses that clients use
	Listeners   []exposure `json:"listeners"`
	HTTP        exposure   `json:"http,omitzero"`
	Expiry      time.Time  `json:"certificateExpiry"`
	Names       []string   `json:"certificateNames"`
	OpenClients []visit    `json:"openClients"`         // of the listeners that are kept open
	OpenNodes   []int32    `json:"openNodes,omitempty"` // of a cluster
	Advice      []string   `json:"advice"`

	Nodes []report.Security `json:"nodes"` // those that run and have answered
}

type exposure struct {
	Address  string `json:"address"`
	Protocol string `json:"protocol"`
}

// Status returns the policy and the next steps. program is the name of the executable.
func (n *Node) Status(program string) (Status, error) {
	id, err := n.identity()
	visits, open, visitsErr := n.surveyClients()
	if !n.clustered {
		err = cmp.Or(err, visitsErr)
	}
	if err != nil {
		return Status{}, err
	}
	leaf := id.Certificate.Leaf
	s := Status{
		Closed: n.Closed() && open == nil, OpenNodes: open,
		Running: n.Running(), DataDir: n.DataDir(), Addresses: n.addresses(),
		Expiry: leaf.NotAfter, Names: namesOf(leaf), OpenClients: []visit{},
	}
	if n.Config.ControllerOnly() {
		s.Addresses = []string{}
	}
	for _, l := range slices.Concat(n.Config.Listeners(), n.Config.ControllerListeners()) {
		if accepts, _ := n.Transition(); accepts {
			l.Protocol = plaintext + "," + l.Protocol
		}
		s.Listeners = append(s.Listeners, exposure{fmt.Sprint(l), l.Protocol})
	}
	if address := n.Config.String("http.listener"); address != "" {
		s.HTTP = exposure{address, n.Config.String("http.security.protocol")}
	}
	if n.Policy.KeepOpen {
		s.OpenClients = append(s.OpenClients, visits...)
	}
	if visitsErr != nil {
		s.Advice = append(s.Advice, fmt.Sprintf("Not all nodes are included: %v.", visitsErr))
	}
	s.Nodes = n.surveyCredentials()
	for _, c := range survey.SecurityConcerns(s.Nodes) {
		s.Advice = append(s.Advice, c.Text+" "+c.Remedy)
	}
	s.Advice = append(s.Advice, n.advice(s.Closed, program)...)
	return s, nil
}

// PrintStatus prints the result of Status.
func (n *Node) PrintStatus(out io.Writer, program string) error {
	s, err := n.Status(program)
	if err != nil {
		return err
	}
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	if !n.Used() {
		s.DataDir += " (new)"
	}
	fmt.Fprintf(w, "Data directory\t%s\nClients use\t%s\n",
		s.DataDir, cmp.Or(strings.Join(s.Addresses, " or "), "the brokers; this is a controller"))
	for _, l := range s.Listeners {
		fmt.Fprintf(w, "Listener\t%s (%s)\n", l.Address, protection(l.Protocol))
	}
	if s.HTTP.Address != "" {
		fmt.Fprintf(w, "HTTP\t%s (%s)\n", s.HTTP.Address, protection(s.HTTP.Protocol))
	}
	fmt.Fprintf(w, "Certificate\tuntil %s, for %s\n\n",
		s.Expiry.Format(time.DateOnly), strings.Join(s.Names, ", "))
	if n.Policy.KeepOpen && n.exists(runningFile) {
		fmt.Fprintf(w, "Clients of the open listeners: %d\n", len(s.OpenClients))
		for _, v := range s.OpenClients {
			fmt.Fprintf(w, "  %v\t%q\tlast seen %v ago\n", v.Address, v.ClientID, v.age())
		}
		fmt.Fprintln(w)
	}
	printCredentials(w, s.Nodes)
	fmt.Fprintln(w, strings.Join(s.Advice, "\n"))
	return w.Flush()
}

func protection(protocol string) string {
	words := map[string]string{
		plaintext: "OPEN to everyone", saslSSL: "TLS and login",
		plaintext + "," + saslSSL: "OPEN to everyone, or TLS and login",
	}
	return cmp.Or(words[protocol], protocol)
}

func (n *Node) advice(closed bool, program string) (lines []string) {
	if !n.clustered && !slices.ContainsFunc(n.Config.Listeners(),
		func(l config.Listener) bool { return !member.IsLoopback(l.Host) }) {
		lines = append(lines,
			"Only this machine can connect. For others: "+program+
				" secure --listen :PORT --host NAME")
	}
	stale := n.Running() && !n.inForce(n.run())
	if n.Used() && !n.Policy.KeepOpen && n.WasOpen() {
		lines = append(lines,
			"Anyone can add users to an open broker. Review them: "+program+" user list")
	}
	switch {
	case n.clustered && !n.Running() && !n.exists(n.store):
		return append(lines, "Secured. Before their first start, copy this to the same place on "+
			"every other node, with its permissions:", "    "+n.Dir)
	case n.Policy.KeepOpen && (stale || n.Policy.Stage != ""):
		return append(lines,
			"STILL OPEN. To add the secured listeners, run: "+program+" secure apply")
	case n.Policy.KeepOpen:
		return append(lines,
			"STILL OPEN. When all clients have moved, run: "+program+" secure close")
	case !closed:
		return append(lines, "STILL OPEN. To reject unauthenticated clients, run: "+
			program+" secure apply")
	case stale:
		return append(lines, "Secured. To put the changes in force, run: "+program+" secure apply")
	case n.Running():
		return append(lines, "Secured and running.")
	}
	return append(lines, "Secured. Start the broker as usual. To add a user:",
		"    "+program+" user add alice", "    "+program+" allow alice read,write orders")
}
