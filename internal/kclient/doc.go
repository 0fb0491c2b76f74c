// Package kclient is the Kafka client of the commands and of Kafka's tools. Its errors have Kafka's
// wording, because scripts search for it.
//
// A [Client] sends single requests, with retries (client.go, login.go). It knows the brokers and
// the leaders (metadata.go), a group's coordinator (group.go), ACLs (acls.go) and SCRAM users
// (scram.go). It is owned by one goroutine; a [Cluster] is its form for concurrent use
// (cluster.go). inprocess.go lets the console use a Client without a socket.
//
// A [RecordClient] produces and consumes with franz-go (records.go, transaction.go), whose
// goroutines end with Shutdown. topicrules.go checks a record before it is sent, and logreader.go
// reads records at given offsets.
package kclient
