package bed

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path"
)

// Backup returns what `scheduler backup --store` makes of the synced files of this replica, which keeps running. Replicas
// with the same jobs give the same bytes.
func (r *Replica) Backup() ([]byte, error) {
	folder, err := os.MkdirTemp(scratch, "copy")
	Must(err)
	defer os.RemoveAll(folder)
	files := r.Volume.Copy()
	Must(files.Save(folder))
	for name := range files {
		if path.Base(name) != "jobs.redb" {
			continue
		}
		var message bytes.Buffer
		r.mutex.Lock()
		command := r.command(context.Background(), []string{"backup", "--store=" + path.Join(folder, name)})
		r.mutex.Unlock()
		command.Stderr = &message
		backup, err := command.Output()
		if err != nil {
			return nil, fmt.Errorf("the backup of %s: %w: %s", r, err, LastLine(message.String()))
		}
		return backup, nil
	}
	return nil, fmt.Errorf("%s has no store", r)
}
