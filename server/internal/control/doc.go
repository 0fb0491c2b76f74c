// Package control serves and sends Oncelog's own operations, such as a report on a node's disks or
// the command to drain a node. Kafka has no API for them, so each travels in tagged fields of a
// DescribeCluster or an UnregisterBroker request; package report defines the bytes.
//
// A [Table] has one [Row] for each operation. The row says who may call the operation, where it
// runs and what is audited. The table refuses a call that has no row. server/operations.go lists
// the rows.
//
// A [Client] sends an operation in this node's name: to one broker, to several brokers or to the
// active controller. Commands and the console use package survey instead.
//
// operation.go encodes requests and results, table.go serves them, and client.go sends them. All
// types are immutable once the server has started, and safe for concurrent use.
package control
