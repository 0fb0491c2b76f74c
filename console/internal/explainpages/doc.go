// Package explainpages shows why a group, a topic or a transactional id is stalled. It only
// renders what package explain finds, and changes nothing.
package explainpages
