"""Progress, checkpoints and resume for unmodified diffusers pipelines. It does not import diffusers.

A pipeline skips a step if it is interrupted (`if self.interrupt: continue`). gangrun uses that to skip the steps that a
checkpoint covers, so all indexes stay as in an undisturbed run.
"""
