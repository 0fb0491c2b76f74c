// Package member turns what "invite" or "join" has chosen for a node into its settings.
//
// member.go has the contents of member.json and the settings that follow from it. endpoint.go has
// listeners with their advertised addresses, which a security policy changes too. ports.go finds
// free ports, and answers on them while the cluster checks that it reaches a new node.
package member
