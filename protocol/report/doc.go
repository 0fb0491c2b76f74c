// Package report defines diagnostics that Kafka's APIs lack, such as the clients of a node. A
// report is a DescribeCluster request and response with one more tagged field, which holds JSON:
//
//	request tag 100:   {"kind": "clients", "name": base64}
//	response tag 100:  the type that is declared with the kind
//
// A report describes the node that answers, and needs DESCRIBE on the cluster. Errors use the
// response's own code and message. Apache Kafka skips the tag and describes the cluster.
//
// The types are a wire format between releases: add fields, and never rename or reuse one.
package report
