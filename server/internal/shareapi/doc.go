// Package shareapi serves the APIs with which share groups consume records, and those with which
// brokers store the delivery state (KIP-932). Each API has a file that is named after its key.
// Membership and offsets are in package groupapi.
package shareapi
