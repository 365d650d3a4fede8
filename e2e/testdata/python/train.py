"""Stands in for a training script whose best learning rate is 3e-4."""

import os
import sys
from pathlib import Path

lr = float(sys.argv[2])
print("training with", lr)
Path("loss.txt").write_text(str(abs(lr - 3e-4)))
Path(os.environ["GANGD_CHECKPOINT_DIR"], "model.pt").write_text(f"weights for {lr}")
