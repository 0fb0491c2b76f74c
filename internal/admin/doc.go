// Package admin is the connection through which the commands and the console work on a running
// cluster. An [Admin] manages users, ACLs and nodes itself (admin.go, status.go). For the commands
// that move records, it calls the packages below this one and the outbox relay (commands.go).
//
// Package tools exports Admin and the types of its methods, so they must stay compatible.
package admin
