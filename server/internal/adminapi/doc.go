// Package adminapi serves the Kafka APIs that describe and change the cluster's metadata, those
// that nodes send to the active controller, and most of the operations of package control
// (reports.go, management.go). Its handlers follow the rules of package handler. A change goes
// through the [ControllerClient], and package cluster decides it.
//
// A [TopicCreator] runs up to 16 creations in the background, each for at most 3 seconds. All locks
// are leaves.
package adminapi
