// Package refusal stores why a node must not start from its directory, and sets the contents of
// such a directory aside when the node joins its cluster again.
//
// The file "refused.txt" is beside the metadata. Its presence alone blocks the start.
//
//	the reason, on one line
//	cluster.id=ID    both lines are optional, and name the member in whose place the node is
//	node.id=N
//	ran.alone=true   optional after them: it has served there as a standalone broker
//
// A join calls [SetAside], writes the node's new files, and then calls [Lift], which is the commit
// point. Until then the directory stays refused, so no crash leaves an empty one that would run
// alone. Nothing is deleted.
package refusal
