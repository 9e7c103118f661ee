"""SIGHUP: a running node takes over new rates."""

import signal

from processes import Site, until


def test_a_node_reloads_its_rates_and_outlives_a_wrong_file(binary, tmp_path):
    with Site(binary, tmp_path) as site:
        node = site.found()
        usual = node.file.read_text()

        def reloaded(more, last_words):
            before = len(node.said())
            node.file.write_text(f"{usual}\n{more}\n")
            node.process.send_signal(signal.SIGHUP)
            until(last_words, lambda: node.is_ready() and last_words in node.said()[before:])
            return node.said()[before:]

        said = reloaded("[repair]\nrate_mib = 7", "the rates are reloaded")
        assert '"repair_mib":7' in said and "need a restart" not in said
        assert "did you mean `repair.rate_mib`" in reloaded("[repair]\nrate_mb = 7", "nothing is reloaded")
        assert "need a restart" in reloaded("[scrub]\nperiod_days = 3", "the rates are reloaded")
