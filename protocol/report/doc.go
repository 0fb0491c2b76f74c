// Package report defines the requests and results of Oncelog's own operations, for which Kafka has
// no API. An operation is a query, whose result is a report, or a command. Each travels as JSON in
// tagged fields of a Kafka request:
//
//	query, in DescribeCluster
//	  request tag 100:   {"kind": "clients", "name": base64}
//	  response tag 100:  the type that is declared with the kind
//	command, in UnregisterBroker for the ID -1
//	  request tag 101:   a [Command]
//	  response tag 101:  its result
//	both
//	  request tag 102:   the request of an operation that needs more than those fields
//
// Errors use the response's own code and message. Apache Kafka skips the tags: it describes the
// cluster, or finds no broker -1. A query needs DESCRIBE on the cluster and a command needs ALTER,
// except for the operations that only nodes may send. server/operations.go lists all of them.
//
// The types are a wire format between releases: add fields, and never rename or reuse one.
package report
