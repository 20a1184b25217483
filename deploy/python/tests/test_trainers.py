"""The rewards inside TRL's and verl's own code. The tests download a small model, and never start Ray."""

import asyncio
import json
from pathlib import Path

import numpy
import pytest
import torch
from datasets import Dataset
from omegaconf import OmegaConf
from problems import RIGHT, SQUARE
from transformers import AutoTokenizer
from trl import GRPOConfig, GRPOTrainer
from verl import DataProto
from verl.trainer.ppo.reward import get_custom_reward_fn, load_reward_manager
from verl.workers.reward_manager import get_reward_manager_cls

from roundhouse_bench import InfrastructureError
from roundhouse_bench.rewards import code_reward

MODEL = "HuggingFaceTB/SmolLM2-135M-Instruct"
TESTS = json.dumps({"inputs": ["2\n", "3\n"], "outputs": ["4\n", "6\n"]})


@pytest.fixture(scope="module")
def tokenizer():
    return AutoTokenizer.from_pretrained(MODEL)


def verl_batch(tokenizer):
    responses = tokenizer([RIGHT, SQUARE], padding=True, padding_side="right", return_tensors="pt")
    prompts = torch.ones(2, 1, dtype=torch.long)
    mask = torch.cat([prompts, responses.attention_mask], dim=1)
    columns = {
        "data_source": ["taco"] * 2,
        "reward_model": [{"ground_truth": TESTS}] * 2,
        "extra_info": [{}, {}],
    }
    return DataProto.from_dict(
        {"prompts": prompts, "responses": responses.input_ids, "attention_mask": mask},
        {name: numpy.array(items, dtype=object) for name, items in columns.items()},
    )


def verl_config(function, manager="naive", **settings):
    custom = {"path": "pkg://roundhouse_bench.rewards", "name": function, "reward_kwargs": settings}
    reward = {"custom_reward_function": custom, "reward_manager": {"source": "register", "name": manager}}
    return OmegaConf.create({"reward": reward})


@pytest.mark.parametrize("name", ["naive", "dapo", "prime", "batch"])
def test_verl_managers_get_the_rewards(tokenizer, name):
    config = verl_config("compute_score_batch" if name == "batch" else "compute_score", partial=True)
    manager = get_reward_manager_cls(name)(tokenizer, 0, get_custom_reward_fn(config))
    assert manager(verl_batch(tokenizer)).sum(dim=1).tolist() == [1.0, 0.5]


@pytest.mark.parametrize("name", ["naive", "dapo"])
def test_verl_loop_gets_the_rewards(tokenizer, name):
    async def scores(**settings):
        manager = load_reward_manager(verl_config("compute_score", name, **settings), tokenizer)
        results = await asyncio.gather(*map(manager.run_single, verl_batch(tokenizer).chunk(2)))
        return [result["reward_score"] for result in results]

    assert asyncio.run(scores(flags=["--languages=python3"])) == [1.0, 0.0]
    with pytest.raises(InfrastructureError):
        asyncio.run(scores(python="/nowhere/python"))


def test_grpo_step_logs_the_reward(tmp_path):
    prompt = [{"role": "user", "content": "Write a Python function add(a, b) that returns a + b."}]
    tests = [["assert add(1, 2) == 3"], ["assert add(1, 2) == 4"]]
    settings = GRPOConfig(
        str(tmp_path),
        max_steps=1,
        num_generations=2,
        per_device_train_batch_size=4,
        max_completion_length=48,
        top_k=1,
        logging_steps=1,
        use_cpu=True,
        bf16=False,
        save_strategy="no",
        report_to="none",
    )
    problems = Dataset.from_dict({"prompt": [prompt] * 2, "test_cases": tests})
    trainer = GRPOTrainer(MODEL, reward_funcs=code_reward, args=settings, train_dataset=problems)
    trainer.train()
    # The model solves this problem, and the second test rejects the right program.
    assert trainer.state.log_history[0]["rewards/code_reward/mean"] == 0.5
    assert trainer.state.log_history[0]["judge/wrong_answer"] == 0.5


def test_documented_example_trains(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    page, names = Path(__file__).parents[3] / "docs/guides/training.md", {}
    exec(page.read_text().split("\n```python\n")[1].split("\n```\n")[0], names)  # noqa: S102
    assert names["reward"].counts["answers"] == 24
