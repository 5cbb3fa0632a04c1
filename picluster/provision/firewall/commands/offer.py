"""Tells the owner which ports a firewall blocks, and adds the rules to ufw if the owner agrees."""

from __future__ import annotations

import shlex
from collections.abc import Collection, Mapping, Sequence

from picluster.core.console.dialogue import ask_yes_or_no, show_message
from picluster.core.model.inventory import Inventory
from picluster.core.portable.console import has_keyboard, is_answered_by_pipe
from picluster.core.texts.amounts import join_with_and
from picluster.provision.commands.ssh_session import Session
from picluster.provision.facts import Facts
from picluster.provision.firewall.port_test import ASK_S, PortFindings, PortTest
from picluster.provision.firewall.verdict import Blockage
from picluster.provision.nodes.calls import send
from picluster.provision.nodes.privileges import Rights
from picluster.provision.nodes.requests import CommandRequest

MANUAL = "See picluster docs firewalls"


class AddUfwRules(CommandRequest[None]):
    rights = Rights.ROOT
    rules: Sequence[str]

    def command(self) -> str:
        return f"PATH=$PATH:/usr/sbin; {' && '.join(self.rules)}"


class FirewallOffer:
    """Remembers what is blocked during a command that may plan several times, and says and asks each thing once."""

    def __init__(self, session: Session, *, may_ask: bool) -> None:
        """`may_ask` is False with `--yes`, which agrees to the plan and not to changes of the owner's firewall."""
        self._session = session
        self._may_ask = may_ask
        self._blockages: list[Blockage] = []

    @property
    def troubles(self) -> list[str]:
        """A line for each firewall that still keeps a part of the cluster from working."""
        return [blockage.describe() for blockage in self._blockages if blockage.is_serious]

    @property
    def warnings(self) -> list[str]:
        return [blockage.describe() for blockage in self._blockages if not blockage.is_serious]

    def check(self, inventory: Inventory, facts: Mapping[str, Facts], surveyed: Collection[str]) -> None:
        """Test the nodes that have facts. The other `surveyed` ones have failed, and are not tried again."""
        helpers = [node for node in inventory.nodes if node.name not in surveyed]

        def list_news() -> list[Blockage]:
            findings = PortTest(self._session.pool, self._session.path, inventory).run(facts, helpers)
            return self._record(findings, facts)

        news = list_news()
        for blockage in news:
            show_message(f"! {blockage.describe()}")
        fixable = [blockage for blockage in news if blockage.rules]
        if fixable and self._may_ask and (has_keyboard() or is_answered_by_pipe()):
            if self._offer_rules(inventory, fixable):
                self._blockages = [blockage for blockage in self._blockages if blockage not in news]
                news = list_news()
                for blockage in news:
                    show_message(f"! {blockage.describe()}")
        elif fixable:
            show_message("  To allow them, run:")
            for blockage in fixable:
                words = shlex.join(["picluster", "run", "-i", str(self._session.path), "-l", blockage.node, "--root", "--"])
                show_message("\n".join(f"    {words} {rule}" for rule in blockage.rules))
        if any(not blockage.rules for blockage in news):
            show_message(f"  Allow these ports for your home network. {MANUAL}")

    def _record(self, findings: PortFindings, tested: Collection[str]) -> list[Blockage]:
        """Return the blockages that were not known yet."""
        self._session.watcher.clear_display()
        for name, reason in findings.untested.items():
            show_message(f"! the firewall of {name} could not be tested: {reason}")
        news = [blockage for blockage in findings.blockages if blockage not in self._blockages]
        self._blockages = [*(old for old in self._blockages if old.node not in tested), *findings.blockages]
        return news

    def _offer_rules(self, inventory: Inventory, blockages: Sequence[Blockage]) -> bool:
        """Return whether the owner has agreed."""
        rules: dict[str, list[str]] = {}
        for blockage in blockages:
            rules.setdefault(blockage.node, []).extend(blockage.rules)
        for name, commands in rules.items():
            show_message("\n".join((f"  Rules for {name}:", *(f"    sudo {command}" for command in commands))))
        if not ask_yes_or_no(f"Add these rules to ufw on {join_with_and(list(rules))}?"):
            show_message(f"ufw was not changed. To keep a port closed and not be asked again, deny it in ufw. {MANUAL}")
            return False
        nodes = [node for node in inventory.nodes if node.name in rules]
        outcomes = self._session.pool.run_on_each(
            nodes, lambda node, shell: send(shell, AddUfwRules(rules[node.name])), ASK_S, quietly=True
        )
        self._session.watcher.clear_display()
        for name, outcome in outcomes.items():
            show_message(f"added the rules on {name}" if outcome.ok else f"✗ ufw failed on {name}: {outcome.failure}")
        return True
