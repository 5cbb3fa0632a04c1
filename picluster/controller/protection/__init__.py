"""What a change of the cluster costs in protection, and how the backups are kept when their Pi goes."""
