package nomad

import "context"

// CheckpointDir returns a template's current checkpoint_dir, or "" if it has none or cannot be read.
func (c *Client) CheckpointDir(ctx context.Context, template string) string {
	job, err := c.readTemplate(ctx, template, 0)
	if err != nil {
		return ""
	}
	dir, _ := job.TaskGroups[0].Tasks[0].Config["checkpoint_dir"].(string)
	return dir
}
