package apply

import (
	"cmp"
	"context"
	"strconv"

	"oncelog/internal/declare"
	"oncelog/survey"
)

// ReadSerial returns the controller's latest value of [declare.SerialSetting], or 0.
func ReadSerial(ctx context.Context, c survey.Cluster) (int64, error) {
	if err := catchUp(ctx, c); err != nil {
		return 0, err
	}
	text, err := readDefault(ctx, c, survey.AnyNode, declare.SerialSetting)
	if err != nil {
		return 0, err
	}
	return strconv.ParseInt(cmp.Or(text, "0"), 10, 64)
}

// WriteSerial sets that setting.
func WriteSerial(ctx context.Context, c survey.Cluster, serial int64) error {
	value := strconv.FormatInt(serial, 10)
	return survey.SetDefaults(ctx, c, map[string]*string{declare.SerialSetting: &value}, false)
}

// ReadMark returns the value of [declare.MarkSetting] that a node has applied, or "".
func ReadMark(ctx context.Context, c survey.Cluster, node int32) (string, error) {
	return readDefault(ctx, c, node, declare.MarkSetting)
}

// WriteMark sets that setting.
func WriteMark(ctx context.Context, c survey.Cluster, mark string) error {
	return survey.SetDefaults(ctx, c, map[string]*string{declare.MarkSetting: &mark}, false)
}

func readDefault(ctx context.Context, c survey.Cluster, node int32, key string) (string, error) {
	rows, err := describeDefaults(ctx, c, node)
	if err != nil {
		return "", err
	}
	for _, e := range rows[0].Configs {
		if e.Name == key && e.Value != nil {
			return *e.Value, nil
		}
	}
	return "", survey.CodeError(rows[0].ErrorCode, rows[0].ErrorMessage)
}
