// Package units reads the durations, sizes and times that people type. Every command, setting and
// page that takes one uses this package, so the same text has the same meaning everywhere. Kafka's
// own tools keep Kafka's syntax.
package units
